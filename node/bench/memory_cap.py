"""Runs a broker in a control group with a memory limit: as a follower that catches up, and alone with 100 clients.

Broker and clients have their default settings. All producers send a burst at the same moment, together twice the limit.
Every other consumer pauses between its reads, so that its records come from the disk. The run fails if the broker ends,
or if a consumer misses a record. It needs root, and about 21 GB under target/.
"""

import argparse
import contextlib
import os
import signal
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from checkout import TARGET
from confluent_kafka import Consumer, KafkaError, Message, Producer
from harness.broker import Broker, dev
from harness.cluster import Cluster
from harness.process import resident_bytes, wait_until

CLIENTS, PARTITIONS = 50, 4
LIMIT = 256 << 20
RECORD_BYTES = 32 << 10
BURST_RECORDS = 2 * LIMIT // CLIENTS // RECORD_BYTES
BURST_SECONDS, PAUSE_SECONDS, TIMEOUT_SECONDS = 10, 25, 120


@contextlib.contextmanager
def control_group() -> Iterator[Path]:
    """Creates a group with the limit, in version 1 or 2 of the interface. Returns the file that lists its processes."""
    root = Path("/sys/fs/cgroup")
    parent, limit = (root / "memory", "memory.limit_in_bytes") if (root / "memory").is_dir() else (root, "memory.max")
    group = parent / f"seedlog-{os.getpid()}"
    group.mkdir()
    try:
        (group / limit).write_text(str(LIMIT))
        yield group / "cgroup.procs"
    finally:
        group.rmdir()


def produce(broker: Broker, topic: str, bursts: int) -> None:
    def check(error: KafkaError | None, _: Message) -> None:
        assert error is None, f"{topic}: {error}"

    producer, filling = Producer({"bootstrap.servers": broker.addr}), os.urandom(RECORD_BYTES)
    for burst in range(bursts):
        time.sleep(-time.time() % BURST_SECONDS)
        for number in range(burst * BURST_RECORDS, (burst + 1) * BURST_RECORDS):
            producer.produce(topic, filling, str(number), number % PARTITIONS, on_delivery=check)
        assert producer.flush(TIMEOUT_SECONDS) == 0, f"{topic}: records are not acknowledged"


def consume(broker: Broker, topic: str, bursts: int, pauses: bool) -> None:
    consumer = Consumer({"bootstrap.servers": broker.addr, "group.id": topic, "auto.offset.reset": "earliest"})
    consumer.subscribe([topic])
    missing, paused_at = set(range(bursts * BURST_RECORDS)), time.monotonic()
    while missing:
        message = consumer.poll(TIMEOUT_SECONDS)
        assert message is not None and message.error() is None, f"{topic}: {len(missing)} records are missing"
        missing.discard(int(message.key() or b""))
        if pauses and time.monotonic() > paused_at + BURST_SECONDS:
            consumer.pause(consumer.assignment())
            time.sleep(PAUSE_SECONDS)
            consumer.resume(consumer.assignment())
            paused_at = time.monotonic()
    consumer.close()


def peak_mib(broker: Broker) -> int:
    return resident_bytes(broker.process.pid, "VmHWM") >> 20


def catch_up(binary: Path, folder: Path, prefix: list[str]) -> None:
    """Many partitions have tails that are too small for an ordinary round of write-behind."""
    cluster = Cluster(binary, folder, is_bare=True)
    follower = cluster.brokers[3]
    follower.prefix = prefix
    with cluster:
        for topic, partitions, batch in ("many", 3_000, "16KiB"), ("few", 12, "512KiB"):
            cluster.create(topic, partitions)
            follower.stop(signal.SIGTERM)
            cluster.seedlog("bench", "produce", topic, "--total=800MB", f"--batch-size={batch}")
            follower.start()
            wait_until("a ready follower", follower.is_ready, TIMEOUT_SECONDS)
            wait_until("a full ISR", partial(cluster.has_settled, topic), TIMEOUT_SECONDS)
            print(f"A follower caught up on {partitions} partitions; its peak was {peak_mib(follower)} MiB")


def serve_clients(broker: Broker, bursts: int) -> None:
    with broker, ThreadPoolExecutor(2 * CLIENTS) as pool:
        clients = []
        for number in range(CLIENTS):
            topic = f"topic-{number}"
            broker.seedlog("topic", "create", topic, f"--partitions={PARTITIONS}")
            clients.append(pool.submit(produce, broker, topic, bursts))
            clients.append(pool.submit(consume, broker, topic, bursts, number % 2 == 1))
        for client in clients:
            broker.check()
            client.result()
        print(f"{CLIENTS * bursts * BURST_RECORDS} records were read; the broker's peak was {peak_mib(broker)} MiB")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="the seedlog binary")
    parser.add_argument("--seconds", type=int, default=300, help="how long the producers run (default: 300)")
    arguments = parser.parse_args()
    TARGET.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="memory-", dir=TARGET) as folder, control_group() as processes:
        prefix = ["sh", "-c", 'echo $$ > "$0" && exec "$@"', str(processes)]
        catch_up(arguments.binary, Path(folder) / "cluster", prefix)
        broker = dev(arguments.binary, Path(folder))
        broker.prefix = prefix
        serve_clients(broker, arguments.seconds // BURST_SECONDS)


if __name__ == "__main__":
    main()
