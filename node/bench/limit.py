"""How near the broker is to what the machine allows, and what readers cost each other.

limit.py BROKER BOUND [RUNS]      BOUND: cargo build --release --example bound; needs the package crc32c

Nothing is asserted: wall-clock time is no test.
"""
import os
import resource
import socket
import statistics
import struct
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

from bench import Broker, create, wire

BATCHES, RECORDS, IN_FLIGHT, ANSWER_BYTES = 8_192, 64, 16, 45
IDLE, PAIRS = 10_000, 7


def pump(link, frame):
    """MB/s at which this frame is answered, again and again; and the last answer."""
    answers, began = link.makefile("rb"), time.monotonic()
    for nth in range(BATCHES + IN_FLIGHT):
        if nth >= IN_FLIGHT:
            last = answers.read(ANSWER_BYTES)
        if nth < BATCHES:
            link.sendall(frame)
    return BATCHES * len(frame) / 1e6 / (time.monotonic() - began), last


def produce(broker, bound, folder):
    key, version, body = wire.produce("t", [os.urandom(1024) for _ in range(RECORDS)], [0], time_ms=int(time.time() * 1000))
    body = struct.pack(">hhih", key, version, 0, -1) + body
    frame = struct.pack(">I", len(body)) + body
    least = Broker(bound, f"{folder}/bound")
    try:
        most, _ = pump(wire.Client(least.port).socket, frame)
    finally:
        least.kill()
    ours, last = pump(wire.Client(broker.port).socket, frame)
    assert wire.produced(wire.Reader(last[8:])) == [(0, 0, (BATCHES - 1) * RECORDS)]
    return {"64 KiB batches, the bound, MB/s": most, "the broker, MB/s": ours, "ratio": ours / most}


def hop(broker):
    """Connections go to the shards in turn, so with two of them one of these is on its partition's shard."""
    create(broker.port, "hop", 1)
    found, request = {wire.Client(broker.port): [] for _ in range(2)}, wire.produce("hop", [b"x"], [0])
    for client in [*found] * 1_000:
        began = time.monotonic()
        client.call(request)
        found[client].append(time.monotonic() - began)
    near, far = sorted(statistics.median(it) * 1e3 for it in found.values())
    return {"ack p50 on the quicker of two connections, ms": near, "on the other": far}


def read(port, first):
    """MB/s at which a third of the log is read from this batch on. An answer has 15 batches."""
    client, room, total, began = wire.Client(port), bytearray(2 << 20), 0, time.monotonic()
    client.socket.settimeout(None)
    for nth in range(first, first + BATCHES // 3, 15):
        client.send(wire.fetch("t", 0, nth * RECORDS, 0))
        [size] = struct.unpack(">i", client.socket.recv(4, socket.MSG_WAITALL))
        total += client.socket.recv_into(room, size, socket.MSG_WAITALL)
    assert total > BATCHES // 4 * RECORDS * 1024, total
    return total / 1e6 / (time.monotonic() - began)


def readers(broker):
    def rates(*firsts):
        # Else the broker would take them for readers of the same bytes, and use the page cache.
        time.sleep(1)
        with ThreadPoolExecutor() as pool:
            return min(pool.map(lambda first: read(broker.port, first), firsts))
    # A pass takes a tenth of a second, and much depends on which cores its threads happen to get.
    pairs = [(rates(0), rates(0, BATCHES // 2)) for _ in range(PAIRS)]
    alone, both = map(statistics.median, zip(*pairs))
    idle = [wire.Client(broker.port) for _ in range(IDLE)]
    end, writer, costs = BATCHES * RECORDS, wire.Client(broker.port), []
    for offset in range(end, end + 2):
        for client in idle:
            client.send(wire.fetch("t", 0, offset, 60_000))
        beside, before = rates(0), broker.cpu()
        writer.call(wire.produce("t", [b"x"], [0]))
        assert all(wire.fetched(it.receive()[1])[2] == [(offset, b"x")] for it in idle)
        costs.append((broker.cpu() - before) / IDLE * 1e6)
    return {"a reader of old segments, MB/s": alone, "the slower of two far apart, ratio": both / alone,
            f"one beside {IDLE} idle consumers, ratio": beside / alone, "waking them, CPU us a message and consumer": statistics.mean(costs)}


def main(binary, bound, runs="3"):
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    found = []
    for _ in range(int(runs)):
        with tempfile.TemporaryDirectory() as folder:
            broker = Broker(binary, f"{folder}/data")
            try:
                create(broker.port, "t", 1)
                found.append(produce(broker, bound, folder) | hop(broker) | readers(broker))
            finally:
                broker.kill()
    for name in found[0]:
        values = [run[name] for run in found]
        print(f"| {name} | {statistics.median(values):.4g} | {' '.join(f'{it:.4g}' for it in values)} |")


if __name__ == "__main__":
    main(*sys.argv[1:])
