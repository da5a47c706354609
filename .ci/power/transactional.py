"""A transactional producer and a read_committed reader, on requests by hand."""
import struct
import time
from collections import Counter
from collections.abc import Callable
from typing import Any

import crc32c
from harness import wire
from harness.wire import Connection, array, compact, text

TOPIC, PARTITIONS = "atomic", range(4)
TRANSACTIONAL, CONTROL = 0x10, 0x20
# Where a batch has its CRC and its attributes. The CRC covers everything from the attributes on.
CRC_AT, ATTRIBUTES_AT = 17, 21
# The topic or its coordinator is not ready, the last transaction is still ending, or an offset is pending.
RETRIABLE = {3, 5, 6, 14, 15, 16, 51, 88}

Request = tuple[int, int, bytes]


def last_error(reader: wire.Reader) -> tuple[int]:
    """Reads a response that ends with its only error code."""
    return struct.unpack(">h", reader.data[-2:])


class Writer:
    """Sends one request at a time. Its group has the name of its transactional id."""

    def __init__(self, port: int, number: int, is_newer: bool) -> None:
        self.client = Connection(port, first=(number + 1) << 20)
        self.name, self.is_newer = f"writer-{number}", is_newer
        self.producer = -1, -1
        self.sequences: Counter[int] = Counter()

    def call(self, request: Request, parse: Callable[[wire.Reader], tuple[int, ...]] = last_error) -> Any:
        """`parse` returns the error code and then the results."""
        end = time.monotonic() + 60
        while (found := parse(self.client.call(request)))[0] in RETRIABLE and time.monotonic() < end:
            time.sleep(0.01)
        assert found[0] == 0, f"{self.name}: API {request[0]} gets error {found[0]}"
        return found[1:]

    def head(self) -> bytes:
        head: bytes = text(self.name) + struct.pack(">qh", *self.producer)
        return head

    def init(self) -> None:
        for key_type in b"\0", b"\1":
            self.call((10, 1, text(self.name) + key_type), lambda it: it.take("ih")[1:])
        self.producer = self.call((22, 1, text(self.name) + struct.pack(">i", 900_000)), lambda it: it.take("ihqh")[1:])

    def produce(self, partition: int, values: list[bytes]) -> None:
        batch = bytearray(wire.batch(values, producer=(*self.producer, self.sequences[partition])))
        struct.pack_into(">h", batch, ATTRIBUTES_AT, TRANSACTIONAL)
        struct.pack_into(">I", batch, CRC_AT, crc32c.crc32c(bytes(batch[ATTRIBUTES_AT:])))
        self.sequences[partition] += len(values)
        acks, index = struct.pack(">hi", -1, 60_000), struct.pack(">i", partition)
        if self.is_newer:
            # A flexible version has no tagged field at each \0, and an array of one at each \2.
            topic = b"\2" + compact(TOPIC.encode()) + b"\2" + index
            body = b"\0" + compact(self.name.encode()) + acks + topic + compact(bytes(batch)) + b"\0\0\0"
            self.call((0, 12, body), lambda it: struct.unpack_from(">h", it.data, 1 + len(topic)))
        else:
            self.call((24, 1, self.head() + array([text(TOPIC) + array([index])])))
            topics = array([text(TOPIC) + array([index + struct.pack(">i", len(batch)) + batch])])
            self.call((0, 3, text(self.name) + acks + topics), lambda it: wire.produced(it)[0][1:])

    def commit_offset(self, offset: int) -> None:
        self.call((25, 1, self.head() + text(self.name)))
        topics = array([text(TOPIC) + array([struct.pack(">iq", 0, offset) + text(None)])])
        self.call((28, 1, text(self.name) + self.head() + topics))

    def end(self, commits: bool) -> int:
        """Returns the correlation id of the acknowledgement."""
        if self.is_newer:
            body = b"\0" + compact(self.name.encode()) + struct.pack(">qh?", *self.producer, commits) + b"\0"
            self.producer = self.call((26, 5, body), lambda it: it.take("bihqh")[2:])
            self.sequences.clear()
        else:
            self.call((26, 1, self.head() + bytes([commits])))
        return int(self.client.next) - 1

    def stable_offset(self) -> int:
        """The group's offset, or -1, once no transaction holds a newer one."""
        def parse(reader: wire.Reader) -> tuple[int, int]:
            [error] = struct.unpack(">h", reader.data[-3:-1])
            if error:
                return error, -1
            reader.bytes(5 + len(topic) + 4)
            offset, _, size = reader.take("qib")
            reader.bytes(max(size - 1, 0))
            return reader.take("h"), offset

        topic = b"\2" + compact(TOPIC.encode()) + b"\2"
        body = b"\0" + compact(self.name.encode()) + topic + struct.pack(">i", 0) + b"\0" + b"\1" + b"\0"
        return int(self.call((9, 7, body), parse)[0])

    def close(self) -> None:
        self.client.close()


def committed_batches(data: bytes, aborted: set[tuple[int, int]]) -> tuple[list[bytes], int]:
    """Drops markers and aborted batches as a consumer does. Returns the values, and the next offset."""
    values: list[bytes] = []
    at = offset = 0
    while at + 12 <= len(data) and (end := at + 12 + struct.unpack_from(">i", data, at + 8)[0]) <= len(data):
        base, _, _, _, _, attributes, last_delta, _, _, producer = struct.unpack_from(">qiibIhiqqq", data, at)
        begun = {it for it in aborted if it[0] == producer and it[1] <= base}
        if attributes & CONTROL:
            # The key of an abort marker is the version 0 and the type 0.
            aborted -= begun if data[at + 66:at + 70] == bytes(4) else set()
        elif not begun:
            values += [value for _, value in wire.records(data[at:end])]
        at, offset = end, base + last_delta + 1
    return values, offset


def fetch(client: Connection, partition: int, offset: int) -> tuple[int, int, wire.Reader]:
    """The high watermark, the last stable offset, and the rest of the response."""
    # Small responses also begin inside transactions.
    topics = array([text(TOPIC) + array([struct.pack(">iqi", partition, offset, 100_000)])])
    reader = client.call((1, 4, struct.pack(">iiiib", -1, 0, 1, 1 << 20, 1) + topics))
    reader.take("ii"), reader.text(), reader.take("i")
    _, error, end, stable = reader.take("ihqq")
    assert error == 0, f"a fetch of partition {partition} at {offset} gets error {error}"
    return end, stable, reader


def is_stable(port: int) -> bool:
    """Whether each last stable offset has reached its high watermark."""
    with Connection(port) as client:
        return all(end == stable for end, stable, _ in (fetch(client, it, 0) for it in PARTITIONS))


def read_committed(port: int) -> list[tuple[int, bytes]]:
    """Each committed record's partition and value. No transaction may be open."""
    records = []
    with Connection(port) as client:
        for partition in PARTITIONS:
            offset, end = 0, 1
            while offset < end:
                end, _, reader = fetch(client, partition, offset)
                aborted = {reader.take("qq") for _ in range(reader.take("i"))}
                values, after = committed_batches(reader.bytes(max(reader.take("i"), 0)), aborted)
                assert after > offset or end == 0, f"partition {partition} has nothing at {offset}, below {end}"
                records += [(partition, it) for it in values]
                offset = after
    return records
