"""The requests of share groups by hand, in their highest versions, for one topic."""
import struct
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from harness.wire import Connection, Reader, compact

ACCEPT, RELEASE, REJECT, RENEW = 1, 2, 3, 4
OPENS, CLOSES, LEAVES = 0, -1, -1
NO_TAGS = b"\0"
# The first and the last offset, and one type for all or one for each.
Acknowledgement = tuple[int, int, Sequence[int]]


def string(text: str | None) -> bytes:
    return b"\0" if text is None else compact(text.encode())


def items(each: Iterable[bytes]) -> bytes:
    listed = list(each)
    return compact(bytes(len(listed)))[:-len(listed) or None] + b"".join(listed)


class Fields:
    """Takes a flexible response apart."""

    def __init__(self, reader: Reader) -> None:
        self.reader = reader
        self.tags()

    def take(self, form: str) -> Any:
        return self.reader.take(form)

    def number(self) -> int:
        byte = int(self.take("B"))
        return byte if byte < 0x80 else byte & 0x7F | self.number() << 7

    def data(self) -> bytes:
        return bytes(self.reader.bytes(max(self.number() - 1, 0)))

    def tags(self) -> None:
        for _ in range(self.number()):
            self.number()
            self.reader.bytes(self.number())

    def each(self) -> Iterable[None]:
        """Yields for each struct of an array, and skips its tags afterwards."""
        for _ in range(self.number() - 1):
            yield None
            self.tags()

    def error(self) -> int:
        """Reads an error code and its message."""
        code = int(self.take("h"))
        self.data()
        return code

    def skip_leader(self) -> None:
        self.take("ii")
        self.tags()


class Fetched(NamedTuple):
    error: int = 0
    acknowledge_error: int = 0
    # The first offset, the last offset and the delivery count.
    acquired: tuple[tuple[int, int, int], ...] = ()


def topic_id(connection: Connection, topic: str) -> bytes:
    request = NO_TAGS + items([bytes(16) + string(topic) + NO_TAGS]) + b"\0\0" + NO_TAGS
    fields = Fields(connection.call((3, 12, request)))
    fields.take("i")
    for _ in fields.each():
        fields.take("i"), fields.data(), fields.take("i"), fields.data()
    fields.data(), fields.take("i"), fields.number(), fields.take("h"), fields.data()
    return bytes(fields.take("16s"))


class Member:
    """One member on one connection. Each method sends one request, and returns what its response says."""

    def __init__(self, connection: Connection, group: str, name: str, topic: str) -> None:
        self.connection, self.group, self.name, self.topic = connection, group, name, topic
        self.topic_id = topic_id(connection, topic)
        self.epoch = self.session_epoch = 0
        self.assigned: list[int] = []

    def call(self, key: int, version: int, body: bytes) -> Fields:
        fields = Fields(self.connection.call((key, version, NO_TAGS + body + NO_TAGS)))
        fields.take("i")
        return fields

    def heartbeat(self, epoch: int | None = None, names_topic: bool | None = None) -> int:
        epoch = self.epoch if epoch is None else epoch
        topics = items([string(self.topic)]) if (epoch == 0 if names_topic is None else names_topic) else b"\0"
        fields = self.call(76, 1, string(self.group) + string(self.name) + struct.pack(">i", epoch) + b"\0" + topics)
        error, _, (epoch, _, has_assignment) = fields.error(), fields.data(), fields.take("iib")
        self.epoch = self.epoch if error else max(epoch, 0)
        for _ in fields.each() if has_assignment > 0 else ():
            fields.take("16s")
            self.assigned = [fields.take("i") for _ in range(fields.number() - 1)]
        return error

    def head(self, session_epoch: int | None) -> bytes:
        epoch = self.session_epoch if session_epoch is None else session_epoch
        self.session_epoch = epoch + 1
        return string(self.group) + string(self.name) + struct.pack(">i", epoch)

    def topics(self, partitions: Mapping[int, Sequence[Acknowledgement]]) -> bytes:
        def batch(first: int, last: int, types: Sequence[int]) -> bytes:
            return struct.pack(">qq", first, last) + compact(bytes(types)) + NO_TAGS

        each = (struct.pack(">i", index) + items(batch(*it) for it in batches) + NO_TAGS
                for index, batches in partitions.items())
        return items([self.topic_id + items(each) + NO_TAGS])

    def fetch(self, partitions: Mapping[int, Sequence[Acknowledgement]], most: int, wait_ms: int = 200,
              is_limit: bool = True, session_epoch: int | None = None, min_bytes: int = 1) -> int | dict[int, Fetched]:
        """Returns the error of the whole request, or the partitions that have records or errors."""
        limits = struct.pack(">iiiii??", wait_ms, min_bytes, 1 << 20, most, most, is_limit, False)
        fields = self.call(78, 2, self.head(session_epoch) + limits + self.topics(partitions) + items([]))
        error, _, found = fields.error(), fields.take("i"), {}
        for _ in fields.each():
            fields.take("16s")
            for _ in fields.each():
                index, errors = fields.take("i"), (fields.error(), fields.error())
                fields.skip_leader()
                fields.data()
                found[index] = Fetched(*errors, tuple(fields.take("qqh") for _ in fields.each()))
        return error or {index: it for index, it in found.items() if it != Fetched()}

    def acknowledge(self, index: int, *batches: Acknowledgement, session_epoch: int | None = None) -> int:
        """Returns the error of the whole request, or else that of the partition."""
        renews = bytes([any(RENEW in it[2] for it in batches)])
        fields = self.call(79, 2, self.head(session_epoch) + renews + self.topics({index: batches}))
        error, _ = fields.error(), fields.take("i")
        for _ in fields.each():
            fields.take("16s")
            for _ in fields.each():
                fields.take("i")
                error = fields.error() or error
                fields.skip_leader()
        return error

    def describe(self) -> int | tuple[str, str]:
        """Returns the error, or the group's state and assignor."""
        fields = self.call(77, 1, items([string(self.group)]) + b"\0")
        fields.number()
        error, _, state, _ = fields.error(), fields.data(), fields.data(), fields.take("ii")
        return error or (state.decode(), fields.data().decode())

    def offsets(self) -> dict[int, tuple[int, int]]:
        """Returns the start offset and the lag of each queue."""
        fields, found = self.call(90, 1, items([string(self.group) + b"\0" + NO_TAGS])), {}
        fields.number(), fields.data()
        for _ in fields.each():
            fields.data(), fields.take("16s")
            for _ in fields.each():
                index, start, _, lag = fields.take("iqiq")
                found[index] = start, lag
                fields.error()
        return found

    def reset(self, index: int, start: int) -> int:
        partitions = items([struct.pack(">iq", index, start) + NO_TAGS])
        fields = self.call(91, 0, string(self.group) + items([string(self.topic) + partitions + NO_TAGS]))
        error = fields.error()
        for _ in fields.each():
            fields.data(), fields.take("16s")
            for _ in fields.each():
                fields.take("i")
                error = fields.error() or error
        return error

    def delete_offsets(self) -> int:
        fields = self.call(92, 0, string(self.group) + items([string(self.topic) + NO_TAGS]))
        error = fields.error()
        for _ in fields.each():
            fields.data(), fields.take("16s")
            error = fields.error() or error
        return error

    def delete_group(self) -> int:
        fields = self.call(42, 2, items([string(self.group)]))
        fields.number(), fields.data()
        return int(fields.take("h"))
