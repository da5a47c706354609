"""Exceeds each limit of the HTTP API at a broker of its own. Usage: limits.py SEEDLOG [CASE...]

A case must get its expected answers. The broker must then serve again, with its peak memory within the stated bound.
"""
import gzip
import json
import os
import resource
import select
import socket
import sys
from collections import Counter
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from http.client import HTTPResponse
from itertools import islice
from pathlib import Path

from api import PATIENCE_SECONDS, TOPIC, Answer, call, succeed
from harness.process import resident_bytes, wait_until
from served import Served, single_broker

KIB, MIB = 1 << 10, 1 << 20
POOL, DECODING, CONNECTION = 128 * MIB, 64 * MIB, 64 * KIB
BODY_MAX, RECORDS_MAX, STREAMS_MAX, CONNECTIONS_MAX = 8 * MIB, 10_000, 1_000, 4_096
PRODUCE, TAIL = f"/topics/{TOPIC}", f"/topics/{TOPIC}/events"
CHUNKED = "Transfer-Encoding: chunked"
WRITTEN = (200, '"offset":')
TOO_LARGE, POOL_IS_FULL = (413, f"more than {BODY_MAX} bytes"), (503, "memory for HTTP requests and responses")


def head(method: str, path: str, *headers: str) -> bytes:
    lines = [f"{method} {path} HTTP/1.1", "Host: localhost", "Content-Type: application/json", *headers, "", ""]
    return "\r\n".join(lines).encode()


def chunk(data: bytes) -> bytes:
    return b"%x\r\n%s\r\n" % (len(data), data)


def has_answered(client: socket.socket, seconds: float = 0) -> bool:
    poll = select.poll()
    poll.register(client, select.POLLIN)
    return bool(poll.poll(seconds * 1000))


def send(client: socket.socket, pieces: Iterable[bytes]) -> None:
    """Stops if the broker has closed the connection. Its response is still there to read."""
    with suppress(BrokenPipeError, ConnectionResetError):
        for piece in pieces:
            client.sendall(piece)


def receive(client: socket.socket) -> Answer:
    """Leaves the events of a tail unread, and the connection open."""
    with HTTPResponse(client) as response:
        response.begin()
        assert response.status != 503 or response.getheader("Retry-After"), "a 503 has no Retry-After"
        is_tail = response.getheader("Content-Type") == "text/event-stream" and not response.getheader("Retry-After")
        return Answer(response.status, "" if is_tail else response.read().decode())


def expect(answers: Iterable[Answer], *allowed: tuple[int, str]) -> Counter[int]:
    """Each answer must have one of these statuses, with its words. Returns the count of each status."""
    statuses = Counter[int]()
    for it in answers:
        assert any(it.status == status and words in it.text for status, words in allowed), (it.status, it.text[:300])
        # A response has the status 200 even if only one of its records is acknowledged.
        if it.status == 200 and WRITTEN in allowed:
            failed = max(it.text.find('"offset":null'), it.text.find('"message"'))
            assert failed < 0, it.text[failed:failed + 300]
        statuses[it.status] += 1
    assert statuses[allowed[0][0]], f"no answer is {allowed[0]}: {statuses}"
    return statuses


class Clients(ExitStack):
    """The connections of one case."""

    def __init__(self, served: Served) -> None:
        super().__init__()
        self.address, self.pid = served.address, served.pid
        self.sockets: list[socket.socket] = []
        cluster = succeed(self.address, "GET", "/v3/clusters")["data"][0]["cluster_id"]
        self.v3 = f"/v3/clusters/{cluster}/topics/{TOPIC}/records"

    def open(self, *pieces: bytes) -> socket.socket:
        host, port = self.address.split(":")
        client = self.enter_context(socket.create_connection((host, int(port)), PATIENCE_SECONDS))
        self.sockets.append(client)
        send(client, pieces)
        return client

    def post(self, path: str, body: bytes, *headers: str) -> Answer:
        return receive(self.open(head("POST", path, f"Content-Length: {len(body)}", *headers), body))

    def together(self, count: int, request: Callable[[], Answer]) -> list[Answer]:
        with ThreadPoolExecutor(count) as pool:
            return [it.result() for it in [pool.submit(request) for _ in range(count)]]

    def held_by_broker(self) -> int:
        """How many of these connections the broker has not closed, by the kernel's table."""
        port, own = int(self.address.split(":")[1]), {it.getsockname()[1] for it in self.sockets}
        rows = [it.split() for it in Path("/proc/net/tcp").read_text().splitlines()[1:]]
        # A socket that no process holds has the inode 0.
        return sum(int(it[1][-4:], 16) == port and int(it[2][-4:], 16) in own and it[9] != "0" for it in rows)


def dribble(clients: list[socket.socket], byte: bytes) -> list[Answer]:
    """Sends each a byte a second until it is answered. A deadline that each byte renews would never pass."""
    def all_are_answered() -> bool:
        waiting = [it for it in clients if not has_answered(it)]
        for it in waiting:
            send(it, [byte])
        return not waiting or (has_answered(waiting[0], 1) and len(waiting) == 1)

    wait_until("the refusal of slow clients", all_are_answered, PATIENCE_SECONDS)
    return [receive(it) for it in clients]


def slow_heads(clients: Clients) -> Counter[int]:
    slow = [clients.open(b"GET /topics HTTP/1.1\r\nSlow: " + b"x" * 15_000) for _ in range(200)]
    return expect(dribble(slow, b"x"), (408, "head has not arrived within 5 s"))


def slow_bodies(clients: Clients) -> Counter[int]:
    stream = clients.open(head("POST", clients.v3, CHUNKED), chunk(b'{"value":'))
    slow = [clients.open(head("POST", PRODUCE, f"Content-Length: {BODY_MAX}")) for _ in range(200)]
    # An announcement must not take memory from others.
    succeed(clients.address, "POST", PRODUCE, {"records": [{"value": "x" * 500_000}]})
    words = "body has not arrived within 30 s"
    return expect(dribble(slow, b" "), (408, words)) + expect([receive(stream)], (200, words))


def stalled_tails(clients: Clients) -> Counter[int]:
    """The topic has more than the kernel buffers for a connection, and the tails want more than the pool."""
    for _ in range(4):
        succeed(clients.address, "POST", PRODUCE, {"records": [{"value": "x" * 900_000}] * 5})
    answers = [receive(clients.open(head("GET", f"{TAIL}?from=start", "Connection: close"))) for _ in range(100)]
    assert clients.held_by_broker(), "the tails are not open"
    # They must leave memory to producers.
    succeed(clients.address, "POST", PRODUCE, {"records": [{"value": "x" * 900_000}] * 5})
    wait_until("the end of the stalled tails", lambda: not clients.held_by_broker(), PATIENCE_SECONDS)
    assert not any(it.text for it in answers), "a tail was refused"
    return expect(answers, (200, ""))


def huge_head(clients: Clients) -> Counter[int]:
    return expect([receive(clients.open(head("GET", "/topics", "Huge: " + "x" * MIB)))], (431, ""))


def announced_bodies(clients: Clients) -> Counter[int]:
    heads = (head("POST", path, f"Content-Length: {size}")
             for path in (PRODUCE, clients.v3, "/consumers/g") for size in (BODY_MAX + 1, 1 << 60))
    return expect((receive(clients.open(it)) for it in heads), TOO_LARGE)


def chunked_bodies(clients: Clients) -> Counter[int]:
    def endless(path: str) -> Answer:
        return receive(clients.open(head("POST", path, CHUNKED), chunk(b'{"id":"'), *[chunk(b"x" * MIB)] * 9))

    return expect([endless(PRODUCE)], TOO_LARGE) + expect([endless(clients.v3)], (200, TOO_LARGE[1]))


def many_bodies(clients: Clients) -> Counter[int]:
    """Each lacks its last byte until all are sent, so the broker would have to hold 512 MiB."""
    most = [head("POST", PRODUCE, f"Content-Length: {BODY_MAX}"), b" " * (BODY_MAX - 1)]
    waiting = [clients.open(*most) for _ in range(64)]
    for it in waiting:
        send(it, [b" "])
    return expect(map(receive, waiting), POOL_IS_FULL, (400, "not JSON"))


def many_writes(clients: Clients) -> Counter[int]:
    """Valid bodies, which the broker holds until they are durable."""
    packed = gzip.compress(json.dumps({"records": [{"value": ["x" * 800]}] * RECORDS_MAX}, indent=0).encode())
    answers = clients.together(8, lambda: clients.post(PRODUCE, packed, "Content-Encoding: gzip"))
    return expect(answers, WRITTEN, POOL_IS_FULL)


def many_small_items(clients: Clients) -> Counter[int]:
    """Headers without a name or value take the most memory for their bytes. The topic must first be created."""
    records = {"records": [{"headers": [{"name": ""}] * 64}] * RECORDS_MAX}
    body = json.dumps(records, separators=(",", ":")).encode()
    packed = gzip.compress(body)
    answers = clients.together(5, lambda: clients.post("/topics/new", packed, "Content-Encoding: gzip"))
    return expect(answers, WRITTEN, POOL_IS_FULL)


def deep_nesting(clients: Clients) -> Counter[int]:
    def nested(depth: int) -> list[Answer]:
        value = b"[" * depth + b"]" * depth
        return [clients.post(PRODUCE, b'{"records":[{"value":%s}]}' % value),
                clients.post(clients.v3, b'{"value":{"type":"JSON","data":%s}}' % value)]

    unclosed = clients.post("/consumers/g", b'{"fetch.min.bytes":' + b"[" * 8_000_000)
    return (expect(nested(64), WRITTEN) + expect([unclosed], (400, "not JSON"))
            + expect(nested(65) + nested(4_000_000), (422, "more than 64 levels")))


def gzip_bombs(clients: Clients) -> Counter[int]:
    bomb = gzip.compress(b" " * (16 * MIB)) * 64
    return expect(clients.together(32, lambda: clients.post(PRODUCE, bomb, "Content-Encoding: gzip")), TOO_LARGE)


def too_many_records(clients: Clients) -> Counter[int]:
    def post(count: int) -> list[Answer]:
        items = b",".join([b"{}"] * count)
        return [clients.post(PRODUCE, b'{"records":[%s]}' % items), clients.post(clients.v3, b"{}" * count)]

    batch = clients.post(f"{clients.v3}:batch", b'{"entries":[%s{}]}' % (b"{}," * 2_000_000))
    return (expect(post(RECORDS_MAX), WRITTEN)
            + expect([*post(RECORDS_MAX + 1), *post(2_000_000), batch], (422, f"more than {RECORDS_MAX}")))


def too_many_tails(clients: Clients) -> Counter[int]:
    tails = [clients.open(head("GET", f"{TAIL}?partitions=2")) for _ in range(STREAMS_MAX)]
    opened = expect(map(receive, tails), (200, ""))
    refused_tail = receive(clients.open(head("GET", TAIL)))
    others = [receive(clients.open(head("GET", f"{PRODUCE}/partitions/1/records?timeout=9000")))]
    others += [clients.post("/consumers/g", b"{}"), receive(clients.open(head("POST", clients.v3, CHUNKED)))]
    # All tails fetch this record at the same time.
    succeed(clients.address, "POST", f"{PRODUCE}/partitions/2", {"records": [{"value": "x" * 100_000}]})
    for it in tails:
        with it.makefile("rb") as lines:
            assert any(b"x" * 100_000 in line for line in islice(lines, 50)), "a tail has not got the record"
    words = f"{STREAMS_MAX} consumers, tails and long polls"
    return opened + expect([refused_tail], (200, words)) + expect(others, (503, words))


def too_many_connections(clients: Clients) -> Counter[int]:
    request = head("GET", "/v3/clusters", "Padding: " + "x" * 15_000)
    # All requests go out before a response is read, so that the first connection does not reach its idle timeout.
    opened = [clients.open(request) for _ in range(CONNECTIONS_MAX + 100)]
    statuses = expect(map(receive, opened), (503, f"{CONNECTIONS_MAX} HTTP connections"), (200, "cluster_id"))
    assert statuses[200] == CONNECTIONS_MAX, statuses
    return statuses


Case = Callable[[Clients], Counter[int]]
# These mostly wait, so they run beside the others.
WAITING: list[Case] = [slow_heads, slow_bodies, stalled_tails]
WORKING: list[Case] = [huge_head, announced_bodies, chunked_bodies, many_bodies, many_writes, many_small_items,
                       deep_nesting, gzip_bombs, too_many_records, too_many_tails, too_many_connections]


def serves(address: str) -> bool:
    """Whether it takes a write, and has room for a long poll."""
    written = call(address, "POST", f"{PRODUCE}/partitions/0", {"records": [{"value": "x" * 500_000}]})
    return written.status == 200 and call(address, "GET", f"{PRODUCE}/partitions/1/records?timeout=200").status == 200


def run(binary: str, case: Case) -> None:
    with single_broker(binary) as served:
        assert serves(served.address)
        # This resets the peak.
        Path(f"/proc/{served.pid}/clear_refs").write_text("5")
        before = resident_bytes(served.pid)
        with Clients(served) as clients:
            statuses = case(clients)
        wait_until(f"service after {case.__name__}", lambda: serves(served.address))
        growth = resident_bytes(served.pid, "VmHWM") - before
        bound = POOL + DECODING + CONNECTION * min(len(clients.sockets), CONNECTIONS_MAX)
        seen = ", ".join(f"{count} of {status}" for status, count in sorted(statuses.items()))
        line = f"   {case.__name__:20} | {seen} | peak +{growth / MIB:.0f} MiB of {bound / MIB:.0f}"
        assert growth <= bound, line
    os.write(1, f"{line} | held\n".encode())


def main(binary: str, *names: str) -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    if unknown := set(names) - {it.__name__ for it in WAITING + WORKING}:
        sys.exit(f"there is no case {', '.join(unknown)}")
    with ThreadPoolExecutor(len(WAITING)) as beside, ThreadPoolExecutor(1) as in_turn:
        jobs = [(beside if it in WAITING else in_turn).submit(run, binary, it)
                for it in WAITING + WORKING if not names or it.__name__ in names]
    if errors := [error for it in jobs if (error := it.exception())]:
        raise BaseExceptionGroup("some limits do not hold", errors)


if __name__ == "__main__":
    main(*sys.argv[1:])
