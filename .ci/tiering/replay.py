"""Brokers are killed and wiped, and the store is paused and restarted, while an idempotent and a transactional producer
write to a tiered topic. Then a consumer replays it, and a new cluster restores it from the bucket alone.
"""
import itertools
import json
import os
import shutil
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from confluent_kafka import KafkaException, Producer
from harness.broker import configs
from harness.clients import PARTITIONS, Record, Writer, impatient, is_stable, read
from harness.cluster import NODES, Cluster
from harness.process import LIMIT_SECONDS, Process, held, output, repeating, wait_until
from harness.seaweedfs import KEYS, s3_flags, seaweedfs
from harness.tiers import tiers, wait_until_archived

TOPIC = "orders"
TIERED = ["remote.storage.enable=true", "local.retention.ms=1000", "segment.ms=1000", "retention.ms=-1"]
PADDING = " " * 500


class Transactions:
    """Commits two of three transactions, and aborts the third. Each has one record in each partition."""

    def __init__(self, addresses: str) -> None:
        self.config = impatient(addresses) | {"transactional.id": "orders", "transaction.timeout.ms": 30_000}
        self.committed: set[int] = set()
        self.in_doubt: set[int] = set()
        self.is_over = threading.Event()

    def write(self, producer: Producer, number: int) -> None:
        producer.begin_transaction()
        for partition in PARTITIONS:
            producer.produce(TOPIC, f"{number}{PADDING}", "transaction", partition)
        producer.flush(LIMIT_SECONDS)
        if number % 3 == 0:
            producer.abort_transaction(LIMIT_SECONDS)
            return
        self.in_doubt.add(number)
        producer.commit_transaction(LIMIT_SECONDS)
        self.committed.add(number)

    def run(self) -> None:
        numbers = itertools.count()
        while not self.is_over.is_set():
            producer = Producer(self.config)
            try:
                producer.init_transactions(LIMIT_SECONDS)
                while not self.is_over.wait(0.05):
                    self.write(producer, next(numbers))
            except KafkaException as error:
                print(f"   the transactional producer starts again: {error}")


class Story:
    def __init__(self, cluster: Cluster, store: Process) -> None:
        self.cluster, self.store = cluster, store
        self.writer, self.transactions = Writer(cluster.addresses, TOPIC), Transactions(cluster.addresses)
        exactly_once = {"enable.idempotence": True, "message.timeout.ms": 0}
        self.writer.producer = Producer(impatient(cluster.addresses) | exactly_once)

    def write(self) -> None:
        number = self.writer.sent
        self.writer.send(key="plain", value=f"{number}{PADDING}", partition=number % len(PARTITIONS))

    def tiers(self) -> list[dict[str, Any]]:
        return tiers(self.cluster.binary, self.cluster.addresses, TOPIC)

    def takes_writes(self, when: str) -> None:
        plain, committed = len(self.writer.acknowledged) + 1_000, len(self.transactions.committed) + 10
        wait_until(f"writes {when}", lambda: len(self.writer.acknowledged) > plain, LIMIT_SECONDS)
        wait_until(f"commits {when}", lambda: len(self.transactions.committed) > committed, LIMIT_SECONDS)

    def drops_from_disks(self, when: str) -> None:
        """Waits until every leader has dropped records that are not uploaded yet."""
        def all_tiers() -> list[dict[str, Any]] | None:
            return found if len(found := self.tiers()) == len(PARTITIONS) else None

        ends = [it["archived_end"] for it in wait_until(f"the pointers {when}", all_tiers)]

        def has_dropped() -> bool:
            found = all_tiers()
            return bool(found and all((it["local_start"] or 0) > end for it, end in zip(found, ends, strict=True)))

        wait_until(f"local retention {when}", has_dropped, LIMIT_SECONDS)

    @contextmanager
    def dead_leader(self, is_wiped: bool) -> Iterator[None]:
        broker = self.cluster.brokers[self.cluster.leader(TOPIC)]
        broker.stop(signal.SIGKILL)
        if is_wiped:
            shutil.rmtree(broker.data)
        yield
        self.drops_from_disks("without a broker")
        broker.start()

    @contextmanager
    def paused_store(self) -> Iterator[None]:
        self.store.process.send_signal(signal.SIGSTOP)
        yield
        self.store.process.send_signal(signal.SIGCONT)

    @contextmanager
    def dead_store(self) -> Iterator[None]:
        self.store.stop(signal.SIGKILL)
        yield
        self.store.start()

    def suffer(self) -> Counter[str]:
        faults: dict[str, Callable[[], Any]] = {
            "killed leader": lambda: self.dead_leader(False), "paused store": self.paused_store,
            "wiped leader": lambda: self.dead_leader(True), "killed store": self.dead_store,
        }
        struck: Counter[str] = Counter()
        until = time.monotonic() + float(os.environ.get("FAULT_SECONDS", "0"))
        self.drops_from_disks("at first")
        while not struck or time.monotonic() < until:
            for name, fault in faults.items():
                with fault():
                    self.takes_writes(f"with a {name}")
                wait_until(f"three brokers after a {name}", self.cluster.is_ready, LIMIT_SECONDS)
                wait_until("full ISRs", lambda: self.cluster.has_settled(TOPIC, "__transaction_state"), LIMIT_SECONDS)
                self.drops_from_disks(f"after a {name}")
                struck[name] += 1
        return struck

    def judge(self, records: list[Record]) -> None:
        plain = [int(it.value) for it in records if it.key == b"plain"]
        assert plain == sorted(range(self.writer.sent), key=lambda it: it % len(PARTITIONS)), "a plain record is wrong"
        counts = Counter(int(it.value) for it in records if it.key == b"transaction")
        assert set(counts.values()) == {len(PARTITIONS)}, "a transaction is partial, or a record of it is there twice"
        assert self.transactions.committed <= set(counts) <= self.transactions.in_doubt, "a transaction is wrong"


def restore(binary: str, folder: Path, store: list[str], records: list[Record]) -> None:
    (archive,) = json.loads(output([binary, "tier", "ls", "-o", "json", *store]))
    checked = json.loads(output([binary, "tier", "check", "-o", "json", *store]))
    assert checked["bytes"] == archive["bytes"] > 0, checked
    with Cluster(binary, folder, store) as cluster:
        wait_until("three brokers that are not fenced", lambda: "up=1,2,3" in cluster.seedlog("cluster", "status"))
        cluster.seedlog("tier", "restore", archive["archive"], *store)
        assert read(cluster.addresses, TOPIC) == records, "the restored topic has other records"
    held(f"a new cluster restores the topic from the bucket | {checked['objects']} objects, {checked['bytes']:,} bytes")


def run(binary: str, folder: Path) -> None:
    settings = configs({"remote.object.bytes": 100_000, "transaction.state.log.num.partitions": len(NODES)})
    with seaweedfs(folder) as (weed, endpoint):
        store = s3_flags(endpoint)
        with Cluster(binary, folder / "first", store + settings) as cluster, ThreadPoolExecutor(1) as pool:
            cluster.create(TOPIC, len(PARTITIONS))
            cluster.seedlog("topic", "alter", TOPIC, *(f"--config={it}" for it in TIERED))
            story, began = Story(cluster, weed), time.monotonic()
            writing = pool.submit(story.transactions.run)
            try:
                with repeating(story.write, 300):
                    struck = story.suffer()
            finally:
                story.transactions.is_over.set()
            writing.result()
            story.writer.flush()
            wait_until("the last marker", lambda: is_stable(cluster.addresses, TOPIC), LIMIT_SECONDS)
            wait_until_archived(binary, cluster.addresses, TOPIC)
            records = read(cluster.addresses, TOPIC)
            story.judge(records)
            logs = "".join(it.log.read_text() for it in cluster.brokers.values())
            assert "cannot write" in logs and not any(it in logs for it in KEYS.values()), "the logs are wrong"
        held(f"a replay has each acknowledged record once, and no aborted one | {time.monotonic() - began:.0f} s "
             f"| {len(records):,} records | {dict(struck)}")
        restore(binary, folder / "second", store, records)
