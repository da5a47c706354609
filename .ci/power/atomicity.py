"""Power cuts during transactions: atomicity.py BROKER [--images N] [--seed N]

After a start on any image, each transaction must be whole or absent, with its records and its offset. An acknowledged
commit must be whole. No transaction may hang.
"""
import argparse
import os
import random
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, field, replace
from itertools import repeat

import disk
import power
import promises
from harness.process import wait_until
from harness.wire import Connection
from transactional import PARTITIONS, TOPIC, Writer, is_stable, read_committed

WRITERS, ROUNDS = range(4), 40
OPTIONS = [*power.with_shards(power.SHARDS), "--config", "transaction.state.log.num.partitions=3",
           "--config", "offsets.topic.num.partitions=2"]


@dataclass
class Transaction:
    writer: int
    number: int
    commits: bool
    # Each record's partition and value.
    records: list[tuple[int, bytes]] = field(default_factory=list)
    # Whether it commits its number as the offset of its writer's group.
    has_offset: bool = False
    # The correlation id of its EndTxn.
    end: int = -1


@dataclass
class Found:
    """What a broker serves after a start."""

    records: list[tuple[int, bytes]]
    offsets: dict[int, int]
    was_open: bool


def write(port: int, number: int, seed: int) -> list[Transaction]:
    """Half of the writers speak each protocol."""
    choice, done = random.Random(seed + number), []
    with closing(Writer(port, number, is_newer=number % 2 == 1)) as writer:
        writer.init()
        for count in range(ROUNDS):
            transaction = Transaction(number, count, commits=choice.random() < 0.75)
            for batch in range(choice.randint(2, 6)):
                partition, size = choice.choice(PARTITIONS), choice.choice([40, 900, 5000, 20000])
                values = [b"%d.%d.%d.%d." % (number, count, batch, it) + choice.randbytes(size // 2) for it in (0, 1)]
                writer.produce(partition, values)
                transaction.records += [(partition, it) for it in values]
            if not writer.is_newer and choice.random() < 0.7:
                writer.commit_offset(count)
                transaction.has_offset = True
            transaction.end = writer.end(transaction.commits)
            done.append(transaction)
    return done


def fault(transactions: list[Transaction], answered: set[int], found: Found) -> str | None:
    rest, offsets = Counter(found.records), dict.fromkeys(WRITERS, -1)
    for it in transactions:
        counts = {rest.pop(record, 0) for record in it.records}
        name = f"transaction {it.number} of writer {it.writer}"
        if counts not in ({0}, {1}):
            return f"torn: the records of {name} are there {counts} times"
        if counts == {1} and not it.commits:
            return f"aborted: {name} is visible"
        if counts == {0} and it.commits and it.end in answered:
            return f"lost: {name} was acknowledged"
        if counts == {1} and it.has_offset:
            offsets[it.writer] = it.number
    if rest:
        return f"foreign: nobody wrote {len(rest)} records"
    return None if found.offsets == offsets else f"offsets: the groups have {found.offsets}, not {offsets}"


def doctored(transactions: list[Transaction], good: Found) -> Iterator[tuple[str, Found]]:
    committed, aborted = (next(it for it in transactions if it.commits == end) for end in (True, False))
    yield "torn", replace(good, records=good.records[1:])
    yield "torn", replace(good, records=good.records + committed.records)
    yield "aborted", replace(good, records=good.records + aborted.records)
    yield "lost", replace(good, records=[it for it in good.records if it not in committed.records])
    yield "foreign", replace(good, records=[*good.records, (0, b"")])
    yield "offsets", replace(good, offsets=good.offsets | {0: ROUNDS})


def look(port: int) -> Found:
    """Restarts each producer, which ends every transaction that its coordinator knows. Any other one hangs."""
    was_open, offsets = not is_stable(port), {}
    for number in WRITERS:
        with closing(Writer(port, number, is_newer=False)) as writer:
            writer.init()
            offsets[number] = writer.stable_offset()
    wait_until("the end of all transactions", lambda: is_stable(port))
    return Found(read_committed(port), offsets, was_open)


class Run:
    """One recorded run of the writers."""

    def __init__(self, binary: str, folder: str, seed: int) -> None:
        def load(port: int) -> list[Transaction]:
            with Connection(port) as connection:
                connection.create_topic(TOPIC, len(PARTITIONS), power.SMALL_SEGMENTS)
            with ThreadPoolExecutor(len(WRITERS)) as pool:
                return [it for done in pool.map(write, repeat(port), WRITERS, repeat(seed)) for it in done]

        self.binary, self.data, self.seed = binary, f"{folder}/data", seed
        os.mkdir(self.data)
        self.events, self.transactions = power.record(binary, self.data, f"{folder}/strace", load, OPTIONS)
        self.ends = {it.end for it in self.transactions}
        cuts = power.Cuts(binary, TOPIC, self.events, self.ends, self.data, seed)
        cuts.check_model()
        self.model, self.departures = cuts.model, promises.departures(self.events)
        answers = cuts.points()
        # Markers are written between the answers, so half of the cuts fall on any write or sync.
        others = [it.start for it in self.events if it.start > answers[0] and it.path.startswith(self.data)]
        self.moments = answers, others

    def start_on(self, image: dict[str, bytes | None]) -> Found:
        with power.started_on(self.binary, image, self.data, OPTIONS) as port:
            return look(port)

    def check_judge(self) -> int:
        """Returns how many doctored results the judge has rejected."""
        good = self.start_on(self.model.cut(1 << 61, None, "whole")[0])
        assert (found := fault(self.transactions, self.ends, good)) is None, found
        early = self.start_on(self.model.cut(self.moments[0][ROUNDS], None, "whole")[0])
        bad = [*doctored(self.transactions, good), ("lost", early)]
        for name, result in bad:
            found = fault(self.transactions, self.ends, result)
            assert found and found.startswith(name), f"the judge does not see {name!r}: {found}"
        return len(bad)

    def cut(self, number: int) -> Counter[str]:
        """Judges an image that lacks something which was written. Returns what the cut has hit."""
        choice, style = random.Random(f"{self.seed}.{number}"), disk.STYLES[number % len(disk.STYLES)]
        for attempt in range(1000):
            at = choice.choice(self.moments[(number + attempt // 20) % 2])
            image, unsynced = self.model.cut(at, choice, style)
            if unsynced and image != self.model.cut(at, choice, "whole")[0]:
                break
            # Some styles lose nothing in most runs.
            style = choice.choice(disk.STYLES) if attempt % 10 == 9 else style
        else:
            raise AssertionError("no image loses a write")
        answered = {correlation for event, correlation in self.departures if event.start <= at}
        try:
            found = self.start_on(image)
            assert (wrong := fault(self.transactions, answered, found)) is None, wrong
        except Exception as error:
            raise AssertionError(f"image {number} ({style}): {error}") from error
        visible = set(found.records)
        unanswered = any(it.end not in answered and it.records[0] in visible for it in self.transactions)
        return Counter(open=int(found.was_open), unanswered=int(unanswered))


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--images", type=int, default=100)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    args, began = parser.parse_args(), time.monotonic()
    print(f"   seed {args.seed}", flush=True)
    with tempfile.TemporaryDirectory() as folder, ThreadPoolExecutor(2) as pool:
        run = Run(args.binary, folder, args.seed)
        print(f"   transactions: the judge rejects {run.check_judge()} doctored results", flush=True)
        hit = sum(pool.map(run.cut, range(args.images)), Counter[str]())
    assert hit["open"], "no image has an open transaction"
    print(f"   transactions: {args.images} images of {len(run.transactions)} transactions, "
          f"{hit['open']} with an open one, {hit['unanswered']} with an unanswered commit, "
          f"{time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    main()
