"""What the parts of this stage share: Kafka, the mirror, and a reader."""
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Message, TopicPartition
from confluent_kafka.admin import AdminClient, OffsetSpec  # type: ignore[attr-defined]
from harness import ROOT, jvm
from harness.clients import PARTITIONS, impatient
from harness.process import LIMIT_SECONDS, Process, free_port, wait_until

TOOLS = ROOT / "target/mirror"
# Kafka starts with little memory, compacts at once, and soon notices a dead broker.
KAFKA_SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "share.coordinator.state.topic.num.partitions": 1,
    "group.initial.rebalance.delay.ms": 0,
    "log.cleaner.dedupe.buffer.size": 2 << 20,
    "log.cleaner.backoff.ms": 500,
    "log.initial.task.delay.ms": 0,
    "broker.heartbeat.interval.ms": 500,
    "broker.session.timeout.ms": 4_000,
}
COMPACTED = ["cleanup.policy=compact", "segment.ms=1000", "min.cleanable.dirty.ratio=0", "max.compaction.lag.ms=1000"]


def java(*argv: str, jars: str = "kafka") -> list[str]:
    return jvm.java(f"{TOOLS}/classes:{TOOLS}/jars/{jars}/*", *argv)


class Kafka(NamedTuple):
    addresses: str
    brokers: dict[int, Process]

    def await_ready(self) -> None:
        wait_until("Kafka", lambda: all([it.has_printed(jvm.KAFKA_IS_READY) for it in self.brokers.values()]),
                   LIMIT_SECONDS)


@contextmanager
def kafka(folder: Path, count: int = 1, settings: Mapping[str, object] = {}, protocol: str = "PLAINTEXT",
          ) -> Iterator[Kafka]:
    addresses, controllers = ({it: f"127.0.0.1:{free_port()}" for it in range(1, count + 1)} for _ in range(2))
    replicas = {f"{it}.replication.factor": count for it in ("default", "offsets.topic", "transaction.state.log")}
    running = Kafka(",".join(addresses.values()), {})
    with ExitStack() as stack:
        for node, address in addresses.items():
            (own := folder / f"kafka-{node}").mkdir()
            placed = jvm.listeners(node, address, controllers, protocol)
            more = {**KAFKA_SETTINGS, **replicas, "min.insync.replicas": min(count, 2), **placed, **settings}
            running.brokers[node] = stack.enter_context(jvm.kafka(java(), own, more))
        running.await_ready()
        yield running


def mirror(binary: str, folder: Path, source: str, target: str, *flags: str, name: str = "mirror") -> Process:
    """A mirror of all topics, which is not started yet."""
    return Process([binary, "mirror", "run", "*", "--from", source, "-b", target, *flags], folder / f"{name}.log")


def creation(topic: str, *configs: str) -> list[str]:
    """The words of the command that creates a topic, on Kafka too."""
    return ["topic", "create", topic, f"--partitions={len(PARTITIONS)}", *(f"--config={it}" for it in configs)]


def offsets(addresses: str, topic: str, is_start: bool = False) -> list[int] | None:
    """The partitions' ends or starts, or None while a leader is missing."""
    admin, spec = AdminClient(impatient(addresses)), OffsetSpec.earliest() if is_start else OffsetSpec.latest()
    found = admin.list_offsets({TopicPartition(topic, it): spec for it in PARTITIONS}, request_timeout=10)
    try:
        return [found[TopicPartition(topic, it)].result().offset for it in PARTITIONS]
    except KafkaException:
        return None


def await_level(source: str, target: str, topic: str) -> None:
    wait_until(f"equal ends of {topic}", lambda: (ends := offsets(source, topic)) and ends == offsets(target, topic),
               LIMIT_SECONDS)


class Seen(NamedTuple):
    """All that a consumer sees of a record. The timestamp includes its type."""

    timestamp: tuple[int, int]
    key: bytes | None
    value: bytes | None
    headers: object


type Place = tuple[int, int]


def place(message: Message) -> Place:
    return message.partition() or 0, message.offset() or 0


def read(addresses: str, topic: str, isolation: str = "read_committed") -> dict[Place, Seen]:
    """The records by partition and offset, in that order."""
    options = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True, "check.crcs": True,
               "isolation.level": isolation, "fetch.wait.max.ms": 100}
    records: dict[Place, Seen] = {}
    ended: set[int | None] = set()
    with closing(Consumer(impatient(addresses) | options)) as consumer:
        consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in PARTITIONS])

        def has_ended() -> bool:
            for it in consumer.consume(100_000, 0.05):
                if error := it.error():
                    assert error.code() == KafkaError._PARTITION_EOF, f"{topic} cannot be read: {error}"
                    ended.add(it.partition())
                else:
                    assert place(it) not in records, f"{topic} has {place(it)} twice"
                    records[place(it)] = Seen(it.timestamp(), it.key(), it.value(), it.headers())
            return len(ended) == len(PARTITIONS)

        wait_until(f"the end of {topic}", has_ended, LIMIT_SECONDS)
    return dict(sorted(records.items()))


class Member:
    """A member of the group `billing`. It fails if the group has no offset, unless `reset` says otherwise."""

    def __init__(self, addresses: str, topic: str, reset: str = "error") -> None:
        options = {"group.id": "billing", "enable.auto.commit": False, "auto.offset.reset": reset}
        self.consumer = Consumer(impatient(addresses) | options)
        self.consumer.subscribe([topic])
        self.seen: list[Place] = []

    def poll(self) -> list[Place]:
        """Commits what it reads. Returns all records so far."""
        messages = self.consumer.consume(10_000, 0.05)
        assert not (errors := [it.error() for it in messages if it.error()]), errors
        if messages:
            self.seen += map(place, messages)
            self.consumer.commit(asynchronous=False)
        return self.seen

    def close(self) -> None:
        self.consumer.close()
