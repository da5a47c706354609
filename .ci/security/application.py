"""Instances of an application on librdkafka: an idempotent producer, and a consumer in a group."""
import itertools
import threading
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from confluent_kafka import Consumer, KafkaError, Producer
from harness.process import wait_until

TOPIC, GROUP, PARTITIONS = "orders", "billing", 6
# A restart closes connections, and the client reports that. Any other error counts.
DISCONNECTED = {KafkaError._TRANSPORT, KafkaError._ALL_BROKERS_DOWN}


@dataclass
class Ledger:
    """What all instances have seen. A record is its value, its partition and its offset."""
    sent: list[bytes] = field(default_factory=list)
    acknowledged: set[tuple[bytes, int, int]] = field(default_factory=set)
    read: set[tuple[bytes, int, int]] = field(default_factory=set)
    errors: list[str] = field(default_factory=list)


class Application:
    """Runs from its constructor until `stop`."""

    def __init__(self, name: str, config: dict[str, Any], ledger: Ledger) -> None:
        self.name, self.ledger = name, ledger
        self.acknowledged: Counter[int] = Counter()
        self.read: Counter[int] = Counter()
        self.commits = 0
        self.stops_producing, self.stops_consuming = threading.Event(), threading.Event()
        config = {**config, "error_cb": self.on_error, "log_level": 0, "reconnect.backoff.max.ms": 500}
        self.producer = Producer({**config, "enable.idempotence": True, "acks": "all"})
        self.consumer = Consumer({**config, "group.id": GROUP, "auto.offset.reset": "earliest",
                                  "heartbeat.interval.ms": 500, "auto.commit.interval.ms": 300,
                                  "on_commit": self.on_commit})
        self.threads = [threading.Thread(target=self.report, args=[it], daemon=True)
                        for it in (self.produce, self.consume)]
        for thread in self.threads:
            thread.start()

    def report(self, work: Callable[[], None]) -> None:
        try:
            work()
        except Exception as error:
            self.ledger.errors.append(f"{self.name} ends: {error!r}")

    def on_error(self, error: Any) -> None:
        if error.code() not in DISCONNECTED:
            self.ledger.errors.append(f"{self.name}: {error}")

    def on_delivery(self, error: Any, record: Any) -> None:
        if error:
            self.ledger.errors.append(f"{self.name} produces: {error}")
        else:
            self.ledger.acknowledged.add((record.value(), record.partition(), record.offset()))
            self.acknowledged[record.partition()] += 1

    def on_commit(self, error: Any, partitions: Any) -> None:
        self.commits += not error and not any(it.error for it in partitions)

    def produce(self) -> None:
        for number in itertools.count():
            if self.stops_producing.wait(0.002):
                break
            value = f"{self.name}-{number}".encode()
            self.ledger.sent.append(value)
            self.producer.produce(TOPIC, value, partition=number % PARTITIONS, on_delivery=self.on_delivery)
            self.producer.poll(0)
        self.producer.flush(120)

    def consume(self) -> None:
        self.consumer.subscribe([TOPIC])
        while not self.stops_consuming.is_set():
            if (record := self.consumer.poll(0.1)) is None:
                continue
            if record.error():
                self.ledger.errors.append(f"{self.name} consumes: {record.error()}")
            else:
                self.on_record(record)

    def on_record(self, record: Any) -> None:
        self.ledger.read.add((record.value(), record.partition(), record.offset()))
        self.read[record.partition()] += 1

    def make_progress(self) -> None:
        """Waits until this instance has written and read every partition again, and has committed."""
        def has_progressed() -> bool:
            assert not self.ledger.errors, self.ledger.errors[:5]
            counts = (self.acknowledged, acknowledged), (self.read, read)
            has_records = all(now[it] >= then[it] + 50 for now, then in counts for it in range(PARTITIONS))
            return has_records and self.commits > commits

        acknowledged, read, commits = self.acknowledged.copy(), self.read.copy(), self.commits
        wait_until(f"progress of {self.name}", has_progressed, limit=180)

    def stop_producing(self) -> None:
        self.stops_producing.set()
        self.threads[0].join()

    def stop(self) -> None:
        self.stop_producing()
        self.stops_consuming.set()
        self.threads[1].join()
        self.consumer.close()
        # Only this closes the producer's connections.
        del self.producer
