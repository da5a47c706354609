"""Requests of every API, small and malformed, written out by hand."""
import gzip
import socket
import struct
import sys
from pathlib import Path

import crc32c

sys.path.append(str(Path(__file__).parents[1] / "power"))
from wire import array, batch, text, varint as signed  # noqa: E402


def frame(key, version, correlation, body, flexible=False):
    head = struct.pack(">hhi", key, version, correlation) + text("hostile") + (b"\0" if flexible else b"")
    return struct.pack(">i", len(head) + len(body)) + head + body


def connect(port, **limits):
    made = socket.create_connection(("127.0.0.1", port), timeout=limits.get("timeout", 30))
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return made


def take(connection, size):
    data = bytearray()
    while len(data) < size:
        more = connection.recv(min(size - len(data), 1 << 20))
        if not more:
            raise EOFError(f"closed after {len(data)} of {size} bytes")
        data += more
    return bytes(data)


def answer(connection):
    """The next answer: its correlation id and its body."""
    data = take(connection, struct.unpack(">i", take(connection, 4))[0])
    return struct.unpack(">i", data[:4])[0], data[4:]


def fetch(correlation, topic, partitions, max_bytes, wait_ms, offset=0, min_bytes=1):
    parts = [struct.pack(">iqi", partition, offset, max_bytes) for partition in partitions]
    head = struct.pack(">iiiib", -1, wait_ms, min_bytes, max_bytes, 0)
    return frame(1, 4, correlation, head + array([text(topic) + array(parts)]))


def produce(correlation, topic, data, acks, partition=0):
    part = struct.pack(">ii", partition, len(data)) + data
    head = text(None) + struct.pack(">hi", acks, 30_000)
    return frame(0, 3, correlation, head + array([text(topic) + array([part])]))


def gzipped(values):
    """A batch of these values whose records are compressed."""
    plain = batch(values)
    return compressed(plain, plain[61:])


def headers_only(count):
    """A batch of one record that has so many empty headers, two bytes each: a hundred thousand to one."""
    headers = signed(count) + b"\0\1" * count
    record = b"\0\0\0\1\1" + headers
    return compressed(batch([b""]), signed(len(record)) + record)


def compressed(plain, records):
    """A batch of this one's head with these records."""
    rest = struct.pack(">h", 1) + plain[23:61] + gzip.compress(records, mtime=0)
    size, crc = struct.pack(">i", len(rest) + 9), struct.pack(">I", crc32c.crc32c(rest))
    return plain[:8] + size + plain[12:17] + crc + rest


def metadata(correlation, topics=None):
    named = struct.pack(">i", -1) if topics is None else array([text(topic) for topic in topics])
    return frame(3, 1, correlation, named)


def create(correlation, topic, partitions, check_only=False):
    row = text(topic) + struct.pack(">ih", partitions, 1) + array([]) + array([])
    return frame(19, 2, correlation, array([row]) + struct.pack(">i?", 30_000, check_only))


def rarer():
    """(API, version, body, is flexible): a request of each API that `small` does not name itself. None changes anything."""
    nobody, none, names = text("nobody"), array([]), array([text("nowhere")])
    member = nobody + struct.pack(">i", 1) + text("member")
    indexes = array([text("nowhere") + array([struct.pack(">i", 0)])])
    resource = b"\2" + text("nowhere") + none
    producer = nobody + struct.pack(">qh", 0, 0)
    wait = struct.pack(">i", 30_000)
    return [
        (8, 2, member + struct.pack(">q", -1) + array([text("nowhere") + array([struct.pack(">iq", 0, 0) + text("")])]), False),
        (9, 1, nobody + indexes, False),
        (11, 0, nobody + struct.pack(">i", 10_000) + text("member") + text("consumer") + none, False),
        (12, 0, member, False),
        (13, 0, nobody + text("member"), False),
        (14, 0, member + none, False),
        (15, 0, names, False),
        (16, 0, b"", False),
        (17, 1, text("PLAIN"), False),
        (24, 0, producer + indexes, False),
        (25, 0, producer + nobody, False),
        (26, 0, producer + b"\0", False),
        (27, 1, b"\1\0", True),
        (28, 0, nobody + producer + array([text("nowhere") + array([struct.pack(">iq", 0, 0) + text("")])]), False),
        (32, 1, array([resource]) + b"\0", False),
        (33, 0, array([resource]) + b"\1", False),
        (34, 1, array([text("/nowhere") + indexes]), False),
        (35, 1, indexes, False),
        (36, 0, struct.pack(">i", 0), False),
        (37, 0, array([text("nowhere") + struct.pack(">ii", 2, -1)]) + struct.pack(">i?", 30_000, False), False),
        (42, 0, names, False),
        (43, 0, indexes + wait, False),
        (44, 0, array([resource]) + b"\1", False),
        (45, 0, wait + b"\2\2t\2" + bytes(8), True),
        (46, 0, wait + b"\0\0", True),
        (47, 0, nobody + indexes, False),
        (48, 0, none + b"\0", False),
        (50, 0, b"\1\0", True),
        (55, 0, b"\2\2t\2" + bytes(7), True),
        (57, 0, wait + b"\1\0", True),
        (60, 0, b"\0\0", True),
        (61, 0, b"\1\0", True),
        (64, 0, bytes(5), True),
        (65, 0, b"\2\2x\0", True),
        (66, 0, b"\1\1\0", True),
        (68, 0, b"\2g\2m" + struct.pack(">ibbi", 1, 0, 0, -1) + b"\0\0\0\0", True),
        (69, 0, b"\2\2g\0\0", True),
        (74, 0, b"\0", True),
        (75, 0, b"\2\2t\0" + struct.pack(">ib", 1, -1) + b"\0", True),
        (76, 1, b"\2g\2m" + struct.pack(">i", 1) + bytes(3), True),
        (77, 1, b"\2\2g\0\0", True),
        (78, 1, b"\2g\2m" + struct.pack(">i", -1) + bytes(20) + b"\1\1\0", True),
        (79, 1, b"\2g\2m" + struct.pack(">i", 1) + b"\1\0", True),
        (80, 0, b"\0" + wait + bytes(20) + b"\1\0", True),
        (81, 0, bytes(22), True),
        (90, 0, b"\2\2g\0\0\0", True),
        (91, 0, b"\2g\1\0", True),
        (92, 0, b"\2g\1\0", True),
    ]


RARER = rarer()


def small(correlation):
    """A small request, of another API for every correlation id; each has an answer. Cases count on twelve places, so
    the rarer APIs take turns in the last."""
    key, version, body, flexible = RARER[correlation // 12 % len(RARER)]
    one = array([text("nowhere") + array([struct.pack(">iq", 0, 0)])])
    asks = [
        lambda: frame(10, 1, correlation, text("group") + b"\0"),
        lambda: frame(18, 0, correlation, b""),
        lambda: metadata(correlation),
        lambda: frame(2, 1, correlation, struct.pack(">i", -1) + one),
        lambda: produce(correlation, "nowhere", batch([b"v"]), 1),
        lambda: fetch(correlation, "nowhere", [0], 1000, 0),
        lambda: create(correlation, "not made", 1, check_only=True),
        lambda: frame(20, 1, correlation, array([text("nowhere")]) + struct.pack(">i", 30_000)),
        lambda: frame(21, 0, correlation, one + struct.pack(">i", 30_000)),
        lambda: frame(22, 0, correlation, text(None) + struct.pack(">i", 1000)),
        lambda: frame(23, 2, correlation, array([text("nowhere") + array([struct.pack(">iii", 0, -1, 0)])])),
        lambda: frame(key, version, correlation, body, flexible),
    ]
    return asks[correlation % len(asks)]()


def varint(value):
    out = bytearray()
    while value > 127:
        out.append(value & 127 | 128)
        value >>= 7
    return bytes(out) + bytes([value])


def arrays_of_one_byte(size):
    """(API, version, body): an array of `size` elements of one byte, wherever a message has one; in
    flexible versions an empty string, an empty array or no tags take a byte."""
    items = varint(size + 1) + b"\1" * size
    topic = b"\2" + b"\2t"
    group, resource = b"\2g", b"\2" + b"\2" + b"\2t"
    member = group + struct.pack(">i", 1) + b"\2m\0"
    producer = b"\2x" + bytes(10)
    beat = group + b"\2m" + struct.pack(">ibbi", 1, 0, 0, -1)
    return [
        (0, 9, b"\0" + struct.pack(">hi", 1, 1000) + items),
        (1, 12, struct.pack(">iiiibii", -1, 0, 1, 1000, 0, 0, -1) + items),
        (1, 12, struct.pack(">iiiibii", -1, 0, 1, 1000, 0, 0, -1) + b"\1" + items),
        (2, 6, struct.pack(">ib", -1, 0) + items),
        (3, 9, items),
        (8, 8, member + items),
        (8, 8, member + topic + items),
        (9, 6, group + items),
        (9, 8, items),
        (10, 4, b"\0" + items),
        (11, 6, group + struct.pack(">ii", 10_000, 10_000) + b"\1\0\2c" + items),
        (13, 4, group + items),
        (14, 4, member + items),
        (15, 5, items),
        (16, 4, items),
        (16, 5, b"\1" + items),
        (19, 5, items),
        (19, 5, topic + struct.pack(">ih", 1, 1) + items),
        (19, 5, topic + struct.pack(">ih", 1, 1) + b"\1" + items),
        (20, 4, items),
        (21, 2, items),
        (23, 4, struct.pack(">i", -1) + items),
        (24, 3, producer + items),
        (24, 3, producer + topic + items),
        (27, 1, items),
        (27, 1, b"\2" + bytes(11) + items),
        (28, 3, group + producer + struct.pack(">i", -1) + b"\1\0" + items),
        (32, 4, items),
        (32, 4, resource + items),
        (33, 2, items),
        (33, 2, resource + items),
        (34, 2, items),
        (35, 2, items),
        (37, 2, items),
        (37, 2, topic + struct.pack(">i", 2) + items),
        (42, 2, items),
        (43, 2, bytes(1) + items),
        (44, 1, items),
        (44, 1, resource + items),
        (45, 0, bytes(4) + items),
        (46, 0, bytes(4) + items),
        (48, 1, items),
        (50, 0, items),
        (55, 0, items),
        (57, 0, bytes(4) + items),
        (61, 0, items),
        (65, 0, items),
        (66, 0, items),
        (66, 0, b"\1" + items),
        (68, 0, beat + items),
        (68, 0, beat + b"\0\0" + items),
        (69, 0, items),
        (74, 1, items),
        (75, 0, items),
        (76, 1, group + b"\2m" + bytes(5) + items),
        (77, 1, items),
        (78, 1, group + b"\2m" + bytes(24) + items),
        (78, 1, group + b"\2m" + bytes(24) + b"\1" + items),
        (79, 1, group + b"\2m" + bytes(4) + items),
        (79, 1, group + b"\2m" + bytes(4) + b"\2" + bytes(16) + b"\2" + bytes(4) + b"\2" + bytes(16) + items),
        (80, 0, bytes(25) + items),
        (90, 0, items),
        (91, 0, group + items),
        (92, 0, group + items),
    ]
