"""Reads topics with librdkafka, at either isolation level."""
from contextlib import closing
from typing import NamedTuple

from bed import LIMIT_SECONDS
from broker import wait_until
from confluent_kafka import OFFSET_BEGINNING, Consumer, IsolationLevel, KafkaError, KafkaException, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec  # type: ignore[attr-defined]
from traffic import settings

PARTITIONS = range(3)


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
        self.consumer = Consumer(settings(addresses) | options)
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
    admin = AdminClient(settings(addresses))

    def ends(level: IsolationLevel) -> list[int]:
        latest = {TopicPartition(topic, it): OffsetSpec.latest() for it in PARTITIONS}
        found = admin.list_offsets(latest, isolation_level=level, request_timeout=10)
        return [found[it].result().offset for it in latest]

    try:
        return ends(IsolationLevel.READ_COMMITTED) == ends(IsolationLevel.READ_UNCOMMITTED)
    except KafkaException:
        return False
