"""5,000 connections never log in, while a real client logs in, produces and consumes."""
import resource
import select
import ssl
import struct
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from pathlib import Path

from harness.process import resident_bytes, wait_until
from harness.wire import SASL_AUTHENTICATE, Connection, header, trusting
from logins import CLIENTS, prepare, round_trip
from servers import Seedlog, seedlog

# From docs/limits.md and docs/security.md.
UNAUTHENTICATED_MAX, REQUEST_BYTES_MAX = 2048, 64 << 10
TLS_RECORD_BYTES = 16 << 10
# Each connection may hold one request, and a TLS record in each direction.
GROWTH_MAX = UNAUTHENTICATED_MAX * (REQUEST_BYTES_MAX + 2 * TLS_RECORD_BYTES)
# The broker evicts from the address that has most connections, so the flood has a loopback address of its own.
SOURCE = "127.0.0.2"


def client_hello(context: ssl.SSLContext) -> bytes:
    outgoing = ssl.MemoryBIO()
    with suppress(ssl.SSLWantReadError):
        context.wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="127.0.0.1").do_handshake()
    return outgoing.read()


def endless_hello() -> bytes:
    """Four TLS records with most of a ClientHello that claims 65,000 bytes."""
    message = b"\1" + (65_000).to_bytes(3) + bytes(63_996)
    return b"".join(b"\x16\3\1" + (16_000).to_bytes(2) + message[at:at + 16_000] for at in range(0, 64_000, 16_000))


def waves(broker: Seedlog) -> list[tuple[int, Callable[[], Connection]]]:
    """The number of connections of each kind, and what opens one. The costly kinds fill the limit alone."""
    context = trusting(broker.authority.certificate)

    def sending(data: bytes, tls: ssl.SSLContext | None = None) -> Callable[[], Connection]:
        def connect() -> Connection:
            connection = Connection(broker.ports.sasl_tls, tls, SOURCE, limit=120)
            connection.socket.sendall(data)
            return connection
        return connect

    partial_frame = struct.pack(">i", REQUEST_BYTES_MAX) + header(SASL_AUTHENTICATE, 1).ljust(REQUEST_BYTES_MAX - 1)
    return [(450, sending(b"")), (450, sending(client_hello(context))), (2050, sending(endless_hello())),
            (2050, sending(partial_frame, context))]


def count_open(connections: list[Connection]) -> int:
    poll = select.poll()
    for connection in connections:
        poll.register(connection.socket, select.POLLRDHUP)
    return len(connections) - len(poll.poll(0))


def flood(binary: str, folder: Path) -> None:
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    assert most_files > 6000, f"this part needs 6,000 open files, and may have {most_files}"
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    # Otherwise the timeout would thin out the flood on a slow machine.
    patience = "--config=connection.authentication.timeout.ms=600000"
    connections: list[Connection] = []
    with seedlog(binary, folder, patience) as broker, ThreadPoolExecutor(1) as pool, ExitStack() as stack:
        def serve(name: str) -> None:
            round_trip(broker, CLIENTS["franz-go"], "SCRAM-SHA-512", "tls", name)

        prepare(broker, ["before", *(f"{when}-{wave}" for when in ("during", "after") for wave in range(4))])
        serve("before")
        before = resident_bytes(broker.server.process.pid)
        most_open = 0
        for wave, (count, connect) in enumerate(waves(broker)):
            during = pool.submit(serve, f"during-{wave}")
            connections.extend(stack.enter_context(connect()) for _ in range(count))
            during.result()
            wait_until("evictions", lambda: count_open(connections) <= UNAUTHENTICATED_MAX)
            most_open = max(most_open, count_open(connections))
            serve(f"after-{wave}")
        growth = resident_bytes(broker.server.process.pid, "VmHWM") - before
        # The good client's own connections evict a few.
        assert len(connections) == 5000 and most_open > UNAUTHENTICATED_MAX - 48, f"only {most_open} stayed open"
        assert growth <= GROWTH_MAX, f"the broker grew by {growth >> 20} MiB, and may by {GROWTH_MAX >> 20}"
        print(f"   5,000 connections never log in: a client is served, and the broker grows by {growth >> 20} "
              f"of at most {GROWTH_MAX >> 20} MiB | held")
