"""Judges the outputs of the applications in Worker.java. The inputs are the numbers from 0 on."""
from collections import Counter
from collections.abc import Iterator

from harness.clients import PARTITIONS, Record

STREAMS = "streams"


def number(record: Record) -> int:
    """The input that caused this output."""
    return int(record.value.split()[0])


def fault(application: str, inputs: int, outputs: list[Record]) -> str | None:
    """Says what is wrong with the outputs, which are in the order of their partitions and offsets."""
    seen, wanted = Counter(map(number, outputs)), Counter(range(inputs))
    if lost := wanted - seen:
        return f"lost: {list(lost)[:10]}"
    if surplus := seen - wanted:
        return f"surplus: {list(surplus)[:10]}"
    if application == STREAMS:
        counts: Counter[bytes] = Counter()
        for it in outputs:
            counts[it.key] += 1
            if int(it.value.split()[1]) != counts[it.key]:
                return f"miscounted: {it} should have the count {counts[it.key]}"
    elif list(map(number, outputs)) != sorted(wanted, key=lambda it: it % len(PARTITIONS)):
        return "reordered: the copy differs from the input"
    return None


def doctored(application: str, inputs: int, outputs: list[Record]) -> Iterator[tuple[str, list[Record]]]:
    """Copies of good outputs, each with the fault that it has."""
    first, second, *rest = outputs
    yield "lost", outputs[:-1]
    yield "lost", [second, second, *rest]
    yield "surplus", [*outputs, first]
    yield "surplus", [*outputs, first._replace(value=b"%d 1" % inputs)]
    if application == STREAMS:
        yield "miscounted", [first._replace(value=b"%d 2" % number(first)), second, *rest]
    else:
        yield "reordered", [second, first, *rest]


def judge(application: str, inputs: int, committed: list[Record], uncommitted: list[Record]) -> int:
    """The committed outputs must hold, and no doctored copy of them. Returns how many copies were rejected."""
    found = fault(application, inputs, committed)
    assert found is None, f"{application}: {found}"
    copies = list(doctored(application, inputs, committed))
    # A copier aborts every tenth transaction. Streams aborts only if a fault hits it at the right time.
    if application != STREAMS or uncommitted != committed:
        copies.append(("surplus", uncommitted))
    for name, copy in copies:
        found = fault(application, inputs, copy)
        assert found and found.startswith(name), f"{application}: the judge does not see {name!r}: {found}"
    return len(copies)
