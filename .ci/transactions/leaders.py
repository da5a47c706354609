"""Idempotent producers store each record once while the leaders of their partitions move several times a second."""
import os
import random
import struct
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from harness.cluster import NODES, Cluster
from harness.process import held, repeating
from harness.wire import Connection, compact
from shells import Shell

PARTITIONS = 24
RECORDS_AT_ONCE = 10_000
ELECT_LEADERS, ALTER_PARTITION_REASSIGNMENTS, DESCRIBE_PRODUCERS = 43, 45, 61
NO_TAGS = b"\0"
TIMEOUT = struct.pack(">i", 30_000)


def compact_array(items: Sequence[bytes]) -> bytes:
    return bytes([len(items) + 1]) + b"".join(items)


def of_topic(topic: str, partitions: Sequence[bytes]) -> bytes:
    return compact_array([compact(topic.encode()) + compact_array(partitions) + NO_TAGS]) + NO_TAGS


def shuffle_leaders(connection: Connection, topics: Sequence[str]) -> None:
    for topic in topics:
        orders = [compact_array([it.to_bytes(4) for it in random.sample(NODES, 3)]) for _ in range(PARTITIONS)]
        targets = [index.to_bytes(4) + order + NO_TAGS for index, order in enumerate(orders)]
        connection.call((ALTER_PARTITION_REASSIGNMENTS, 0, NO_TAGS + TIMEOUT + of_topic(topic, targets)))
    connection.call((ELECT_LEADERS, 0, struct.pack(">i", -1) + TIMEOUT))


def producer_epoch(connection: Connection, topic: str) -> int:
    """The epoch of the only producer of partition 0."""
    response = connection.call((DESCRIBE_PRODUCERS, 0, NO_TAGS + of_topic(topic, [bytes(4)])))
    error, producers_and_one, _, epoch = response.take(f"{12 + len(topic)}xhxBqi")
    assert (error, producers_and_one) == (0, 2), response.data
    return int(epoch)


def flood(name: str, brokers: Cluster, seconds: int) -> int:
    """Returns the number of acknowledged records."""
    sent, end = 0, time.monotonic() + seconds
    with closing(Shell(name, brokers, brokers.folder / f"{name}.log")) as shell:
        while time.monotonic() < end:
            shell.do(f"flood {name} {PARTITIONS} {sent} {sent + RECORDS_AT_ONCE}")
            sent += RECORDS_AT_ONCE
    return sent


def run(binary: str, folder: Path, clients: Sequence[str] = ("confluent-kafka", "java", "franz-go")) -> None:
    seconds = int(os.environ.get("FAULT_SECONDS", "20"))
    with Cluster(binary, folder) as brokers, Connection(brokers.brokers[1].port) as admin, ThreadPoolExecutor() as pool:
        for name in clients:
            brokers.create(name, PARTITIONS)
        with repeating(lambda: shuffle_leaders(admin, clients), per_second=5):
            counts = list(pool.map(lambda name: flood(name, brokers, seconds), clients))
        for name, sent in zip(clients, counts, strict=True):
            stored = Counter(map(int, brokers.seedlog("consume", name, "--until-end").split()))
            assert stored.keys() == set(range(sent)), f"{name} has stored {len(stored)} of {sent} records"
            assert stored.total() == sent, f"{name} has stored {stored.total() - sent} records twice"
            if name == "confluent-kafka":
                assert (epoch := producer_epoch(admin, name)) == 0, f"librdkafka has raised its epoch {epoch} times"
            moves = sum(int(it.epoch) for it in brokers.brokers[1].partitions(name))
            assert moves > 5 * PARTITIONS, f"the leaders of {name} have moved only {moves} times"
            held(f"{name} stores {sent} records once each, over {moves} leader epochs")
