"""What the stories' records and offsets are held against, and the proof that each judge can say no."""
import collections

PARTITIONS = (0, 1, 2, 3)


def shared_out(owned):
    """Whether these sets hold every partition once, and are as equal in size as can be."""
    sizes = [len(partitions) for partitions in owned]
    return sorted(p for partitions in owned for p in partitions) == list(PARTITIONS) and max(sizes) - min(sizes) <= 1


def in_time(what, seconds, limit):
    assert seconds <= limit, f"{what} took {seconds:.2f} s, more than {limit} s"


def repeats(written, read, floors):
    """How many records were read again. All must have been read, and twice only from a floor upwards.

    `written` is {(partition, offset): value}, `read` [(partition, offset, value)], `floors`
    {partition: offset}. A partition without a floor may have no repeats.
    """
    assert written, "nothing was written"
    for partition, offset, value in read:
        assert written.get((partition, offset)) == value, f"{value!r} was not written at {partition}@{offset}"
    times = collections.Counter(record[:2] for record in read)
    missed = sorted(set(written) - set(times))
    assert not missed, f"{len(missed)} records were missed, first {missed[:5]}"
    wrong = sorted((p, offset) for (p, offset), n in times.items() if n > 1 and offset < floors.get(p, offset + 1))
    assert not wrong, f"{len(wrong)} records were repeated below the commits {floors}, first {wrong[:5]}"
    return len(read) - len(written)


def offsets_intact(before, after, read):
    """No commit went back, and none is beyond what a member has read."""
    for partition in PARTITIONS:
        reached = max(offset for p, offset, _ in read if p == partition) + 1
        assert 0 < before[partition] <= after[partition] <= reached, \
            f"partition {partition}: {before[partition]} before the kill, {after[partition]} after, read to {reached}"


def last_values(written, read):
    """A compacted partition holds only what was written, in order, and the last value of every key.

    `written` is {offset: (key, value)} and `read` [(offset, key, value)]. A key whose last value is a
    tombstone may be gone, but then altogether.
    """
    offsets = [offset for offset, _, _ in read]
    assert offsets == sorted(set(offsets)), "offsets do not rise"
    for offset, key, value in read:
        assert written.get(offset) == (key, value), f"{key!r} was not written so at {offset}"
    found = {key: offset for offset, key, _ in read}
    for key, offset in {written[offset][0]: offset for offset in sorted(written)}.items():
        gone = key not in found and written[offset][1] is None
        assert gone or found.get(key) == offset, f"{key!r} ends at {found.get(key)}, and was last written at {offset}"


def rejects(judge, *inputs):
    try:
        return judge(*inputs) is False
    except AssertionError:
        return True


def reject_doctored_inputs():
    """The number of doctored inputs, each one step from a true one that is accepted."""
    written = {(p, offset): f"{p}.{offset}" for p in PARTITIONS for offset in range(3)}
    read = [(*place, value) for place, value in written.items()]
    twos = dict.fromkeys(PARTITIONS, 2)
    log = {0: ("a", "old"), 1: ("b", "old"), 2: ("a", "new"), 3: ("b", None), 4: ("c", "only")}
    a_old, b_old, a_new, b_gone, c = [(offset, *record) for offset, record in log.items()]

    assert shared_out([{0, 1}, {2}, {3}]) and repeats(written, read + [(0, 2, "0.2")], {0: 2}) == 1
    in_time("a handover", 4, 4)
    offsets_intact(twos, twos | {0: 3}, read)
    last_values(log, [a_old, a_new, b_gone, c])
    last_values(log, [a_new, c])
    doctored = [
        (shared_out, [{0}, {2}, {3}]), (shared_out, [{0, 1}, {1, 2}, {3}]), (shared_out, [{0, 1}, {2}, {3}, set()]),
        (in_time, "a handover", 4.01, 4),
        (repeats, {}, [], {}), (repeats, written, read[1:], twos), (repeats, written, read + [(0, 1, "0.1")], twos),
        (repeats, written, read + [(1, 2, "1.2")], {0: 0}), (repeats, written, [(0, 0, "bent")] + read[1:], twos),
        (offsets_intact, twos, twos | {1: 1}, read), (offsets_intact, twos, twos | {1: -1}, read),
        (offsets_intact, twos, twos | {1: 4}, read),
        (last_values, log, [a_old, b_gone, c]), (last_values, log, [b_old, a_new, c]), (last_values, log, [a_new]),
        (last_values, log, [c, a_new]), (last_values, log, [a_new, a_new, c]),
        (last_values, log, [a_new, (4, "c", "bent")]),
    ]
    for case in doctored:
        assert rejects(*case), f"{case[0].__name__} accepted {case[1:]}"
    return len(doctored)
