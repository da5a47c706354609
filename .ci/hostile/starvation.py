"""Cases for hostile.py in which an ordinary client must get on, while others use up the pool that it needs."""
import struct
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from threading import Event
from typing import Protocol

from asks import answer, connect, fetch, frame, take
from cases import MIB, crowd
from wire import Reader, produce, produced

CHUNK = 50_000


class Broker(Protocol):
    port: int


def steady_reader(broker: Broker, _: bool) -> str:
    """Clients read large responses at 1 MB/s, while clients that read nothing fill the rest of the response pool."""
    request = fetch(1, "large", range(6), 50 * MIB, 500)
    with ExitStack() as stack, ThreadPoolExecutor() as pool:
        left = {stack.enter_context(connect(broker.port)): 0 for _ in range(6)}
        for reader in left:
            reader.sendall(request)
            (left[reader],) = struct.unpack(">i", take(reader, 4))
        stalled = pool.submit(crowd, broker, 200, request * 16)
        while not stalled.done():
            for reader, size in left.items():
                left[reader] -= len(take(reader, min(size, CHUNK)))
            time.sleep(CHUNK / 1_000_000)
        for reader, size in left.items():
            take(reader, size)
    assert stalled.result() > 0, "the pool was never full"
    return f"{stalled.result()} stalled readers are closed, and no steady one"


def large_among_small(broker: Broker, _: bool) -> str:
    """Small requests to 10,000 partitions keep the request pool full. Large ones must get their turns."""
    has_ended = Event()

    def send_small(first: int) -> int:
        key, version, body = produce("crowded-0", [b""], [it % 10_000 for it in range(first, first + 800)])
        sent = 0
        with connect(broker.port) as connection:
            while not has_ended.is_set():
                connection.sendall(frame(key, version, 1, body) * 16)
                sent += len([answer(connection) for _ in range(16)])
        return sent

    key, version, body = produce("slow", [bytes(500_000)], [0], timeout_ms=20_000)
    with ThreadPoolExecutor(100) as pool, connect(broker.port) as connection:
        small = pool.map(send_small, range(0, 10_000, 100))
        try:
            errors, end = list[int](), time.monotonic() + 15
            while time.monotonic() < end:
                connection.sendall(frame(key, version, 1, body))
                errors.append(produced(Reader(answer(connection)[1]))[0][1])
        finally:
            has_ended.set()
    assert not any(errors), f"large requests get the errors {set(errors)}"
    sent = sum(small)
    counted = f"{len(errors)} large requests among {sent} small ones"
    assert len(errors) * 800 > sent, f"only {counted}"
    return counted
