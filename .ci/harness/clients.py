"""Clients on librdkafka: their settings, a writer, and a reader at either isolation level."""
import logging
from collections.abc import Sequence
from contextlib import closing
from typing import Any, NamedTuple

from confluent_kafka import (
    OFFSET_BEGINNING,
    Consumer,
    IsolationLevel,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, OffsetSpec  # type: ignore[attr-defined]
from traffic import IMPATIENT

from harness.process import LIMIT_SECONDS, wait_until

PARTITIONS = range(3)
# librdkafka reports each attempt to reach a broker that is down. Only a stage that sets up a log gets that.
logging.getLogger("clients").addHandler(logging.NullHandler())


def client(address: str, **settings: object) -> dict[str, Any]:
    dotted = {name.replace("_", "."): value for name, value in settings.items()}
    return {"bootstrap.servers": address, "logger": logging.getLogger("clients"), **dotted}


def impatient(address: str) -> dict[str, Any]:
    """The settings of a client that soon gives up on a paused broker."""
    return client(address) | IMPATIENT


class Writer:
    """An idempotent producer that keeps what the brokers acknowledged."""

    def __init__(self, address: str, topic: str, **settings: object) -> None:
        self.producer = Producer(client(address, enable_idempotence=True, **settings))
        self.topic = topic
        self.sent = 0
        self.acknowledged: list[Message] = []

    def send(self, **record: Any) -> None:
        self.producer.produce(self.topic, on_delivery=self.delivered, **record)
        self.sent += 1
        self.producer.poll(0)

    def delivered(self, error: object, record: Message) -> None:
        assert error is None, f"a write to {self.topic} failed: {error}"
        self.acknowledged.append(record)

    def flush(self, limit: float = 120) -> None:
        assert self.producer.flush(limit) == 0, f"writes to {self.topic} are not acknowledged"


def open_transaction(address: str, name: str, topic: str, partitions: Sequence[int], timeout_ms: int) -> Producer:
    """Writes one record to each partition. The name is the transactional id, and each record's key and value."""
    producer = Producer(client(address, transactional_id=name, transaction_timeout_ms=timeout_ms))
    producer.init_transactions(LIMIT_SECONDS)
    producer.begin_transaction()
    for partition in partitions:
        producer.produce(topic, name, name, partition)
    assert producer.flush(LIMIT_SECONDS) == 0
    return producer


class Record(NamedTuple):
    partition: int
    offset: int
    key: bytes
    value: bytes


class Reader:
    """Follows a topic of three partitions from its start."""

    def __init__(self, addresses: str, topic: str, isolation: str = "read_committed") -> None:
        options = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True,
                   "isolation.level": isolation, "fetch.wait.max.ms": 200}
        self.consumer = Consumer(impatient(addresses) | options)
        self.consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in PARTITIONS])
        self.records: list[Record] = []
        self.ended: set[int | None] = set()

    def poll(self) -> list[Record]:
        """Returns all records so far."""
        for it in self.consumer.consume(100_000, 0):
            if not (error := it.error()):
                self.records.append(Record(it.partition() or 0, it.offset() or 0, it.key() or b"", it.value() or b""))
            elif error.code() == KafkaError._PARTITION_EOF:
                self.ended.add(it.partition())
        return self.records

    def close(self) -> None:
        self.consumer.close()


def read(addresses: str, topic: str, isolation: str = "read_committed") -> list[Record]:
    """The records up to the ends that this isolation level sees, by partition and offset."""
    with closing(Reader(addresses, topic, isolation)) as reader:
        def has_ended() -> bool:
            reader.poll()
            return len(reader.ended) == len(PARTITIONS)

        wait_until(f"the end of {topic}", has_ended, LIMIT_SECONDS)
        return sorted(reader.records)


def is_stable(addresses: str, topic: str) -> bool:
    """Whether each last stable offset has reached its high watermark. It is False while a leader is missing."""
    admin = AdminClient(impatient(addresses))

    def ends(level: IsolationLevel) -> list[int]:
        latest = {TopicPartition(topic, it): OffsetSpec.latest() for it in PARTITIONS}
        found = admin.list_offsets(latest, isolation_level=level, request_timeout=10)
        return [found[it].result().offset for it in latest]

    try:
        return ends(IsolationLevel.READ_COMMITTED) == ends(IsolationLevel.READ_UNCOMMITTED)
    except KafkaException:
        return False
