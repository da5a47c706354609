"""The questions put to a group's coordinator, written out by hand: clients would hide errors by asking again."""
import collections
import contextlib
import struct

import wire
from judges import PARTITIONS

LOAD_IN_PROGRESS = 14
GROUP_ID_NOT_FOUND = 69
NOT_YET = (LOAD_IN_PROGRESS, 15, 16)

# `behind` counts the members of a KIP-848 group that have not reached its epoch.
Group = collections.namedtuple("Group", "type state members behind")


def ask(port, request):
    with contextlib.closing(wire.Client(port)) as client:
        return client.call(request)


def find(port, group):
    """Whether the group has a coordinator. The first question makes the broker create __consumer_offsets."""
    return ask(port, (10, 0, wire.text(group))).take("h") == 0


def fetch_offsets(port, group, topic):
    """(error, {partition: offset})"""
    partitions = wire.array([struct.pack(">i", partition) for partition in PARTITIONS])
    reader = ask(port, (9, 2, wire.text(group) + wire.array([wire.text(topic) + partitions])))
    offsets, errors = {}, []
    for _ in range(reader.take("i")):
        reader.text()
        for _ in range(reader.take("i")):
            partition, offsets[partition] = reader.take("iq")
            reader.text()
            errors.append(reader.take("h"))
    return reader.take("h") or max(errors), offsets


def committed(port, group, topic):
    """{partition: offset}, or None while the coordinator is not ready."""
    error, offsets = fetch_offsets(port, group, topic)
    assert error in (0, *NOT_YET), f"OffsetFetch answered {error}"
    return None if error else offsets


def commit(group, topic, partitions, offset):
    """A request that commits from outside of any generation."""
    rows = wire.array([struct.pack(">iq", partition, offset) + wire.text("") for partition in partitions])
    head = wire.text(group) + struct.pack(">i", -1) + wire.text("") + struct.pack(">q", -1)
    return 8, 2, head + wire.array([wire.text(topic) + rows])


def commit_errors(reader):
    reader.take("i"), reader.text()
    return {reader.take("ih")[1] for _ in range(reader.take("i"))}


def describe_classic(port, group):
    reader = ask(port, (15, 0, wire.array([wire.text(group)])))
    error = reader.take("ih")[1]
    assert error in (0, *NOT_YET), f"DescribeGroups answered {error}"
    _, state, _, _ = (reader.text() for _ in range(4))
    return Group("classic", "not ready" if error else state, reader.take("i"), 0)


class Flexible(wire.Reader):
    """Reads the compact forms of flexible versions."""

    def unsigned(self):
        signed = self.varint()
        return signed << 1 if signed >= 0 else ~signed << 1 | 1

    def items(self):
        return range(self.unsigned() - 1)

    def text(self):
        return self.bytes(len(self.items())).decode()

    def skip_tags(self):
        for _ in range(self.unsigned()):
            self.unsigned()
            self.bytes(self.unsigned())

    def skip_assignment(self):
        for _ in self.items():
            self.bytes(16), self.text()
            self.bytes(4 * len(self.items()))
            self.skip_tags()
        self.skip_tags()

    def member_epoch(self):
        """Takes a whole member of ConsumerGroupDescribe, version 0."""
        self.text(), self.text(), self.text()
        epoch = self.take("i")
        self.text(), self.text()
        for _ in self.items():
            self.text()
        self.text()
        self.skip_assignment(), self.skip_assignment(), self.skip_tags()
        return epoch


def describe(port, group):
    """As the Java client does it: ConsumerGroupDescribe first, DescribeGroups for a group that is none of its kind."""
    body = bytes([0, 2, len(group) + 1]) + group.encode() + bytes([0, 0])
    reader = Flexible(ask(port, (69, 0, body)).data)
    reader.skip_tags(), reader.take("i"), reader.items()
    error = reader.take("h")
    if error == GROUP_ID_NOT_FOUND:
        return describe_classic(port, group)
    assert error in (0, *NOT_YET), f"ConsumerGroupDescribe answered {error}"
    _, _, state = (reader.text() for _ in range(3))
    epoch, _ = reader.take("ii")
    reader.text()
    epochs = [reader.member_epoch() for _ in reader.items()]
    return Group("consumer", "not ready" if error else state, len(epochs), sum(own < epoch for own in epochs))
