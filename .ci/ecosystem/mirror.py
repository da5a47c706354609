"""The way back: MirrorMaker 2 copies a topic and its groups to Kafka while a Seedlog broker dies."""

from confluent_kafka import Consumer, Message, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic  # type: ignore[attr-defined]
from harness import jvm
from harness.clients import Writer, client, open_transaction
from harness.process import free_port, repeating
from story import PARTITIONS, Offsets, Reader, Story, by_partition

TOPIC = "orders"
CONFIGS = {"cleanup.policy": "compact,delete", "retention.ms": "2592000000", "max.message.bytes": "2000000"}
# Seedlog has deleted so many records of each partition, so an offset that is not translated skips as many on Kafka.
DELETED = 50
# The group `audit` is so many records behind in each partition. The group `billing` has read everything.
LAG = 100
TIMERS: dict[str, object] = {
    "emit.checkpoints.interval.seconds": 1,
    "sync.group.offsets.interval.seconds": 1,
    "kafka.offset.flush.interval.ms": 1000,
    "plugin.discovery": "service_load",
    # This Kafka has one broker.
    **{f"{it}replication.factor": 1 for it in ("", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic.",
                                              "config.storage.", "offset.storage.", "status.storage.")},
}


def start_kafka(story: Story) -> str:
    address, controller = f"127.0.0.1:{free_port()}", f"127.0.0.2:{free_port()}"
    settings = {
        **jvm.listeners(1, address, {1: controller}),
        "log.cleaner.dedupe.buffer.size": 2 << 20,
        "offsets.topic.num.partitions": 1,
        "transaction.state.log.num.partitions": 1,
    }
    kafka = jvm.kafka(story.java("kafka"), story.folder, settings)
    story.adopt("kafka", kafka)
    story.wait("Kafka", lambda: kafka.has_printed(jvm.KAFKA_IS_READY))
    return address


def write_order(writer: Writer) -> None:
    number = writer.sent
    partition, headers = number % len(PARTITIONS), {"trace": str(number)}
    writer.send(key=f"order {number}", value=f"{number} items", partition=partition, headers=headers)


def prepare_source(source: str) -> Writer:
    """Creates the topic, with deleted records, an aborted transaction and some orders."""
    admin = AdminClient(client(source))
    admin.create_topics([NewTopic(TOPIC, len(PARTITIONS), 3, config=CONFIGS)])[TOPIC].result(60)
    writer = Writer(source, TOPIC)
    for _ in range(2 * DELETED * len(PARTITIONS)):
        write_order(writer)
    writer.flush()
    for deletion in admin.delete_records([TopicPartition(TOPIC, it, DELETED) for it in PARTITIONS]).values():
        deletion.result(60)
    open_transaction(source, "aborted", TOPIC, PARTITIONS, 60_000).abort_transaction(60)
    return writer


def commit(source: str, group: str, offsets: list[int]) -> None:
    consumer = Consumer(client(source, group_id=group))
    consumer.commit(offsets=[TopicPartition(TOPIC, *it) for it in enumerate(offsets)], asynchronous=False)
    consumer.close()


def contents(records: list[Message]) -> list[object]:
    return [(it.key(), it.value(), it.headers(), it.timestamp()) for it in records]


def check_copy(story: Story, kafka: str, original: list[list[Message]], copy: Reader) -> None:
    def is_complete() -> bool:
        pairs = list(zip(original, by_partition(copy.records()), strict=True))
        for wanted, found in pairs:
            for position, record in enumerate(contents(found)):
                expected = contents(wanted[position : position + 1])
                assert [record] == expected, f"offset {position} of the copy has {record}, and not {expected}"
        return all(len(wanted) == len(found) for wanted, found in pairs)

    story.wait("the whole copy", is_complete)
    admin, resource = AdminClient(client(kafka)), ConfigResource("topic", TOPIC)
    configs = admin.describe_configs([resource])[resource].result(60)
    copied = {name: configs[name].value for name in CONFIGS}
    assert copied == CONFIGS, f"the copy has the configs {copied}"


def resume(story: Story, kafka: str, group: str, last_keys: set[bytes | None]) -> list[bytes | None]:
    """The keys that a member of the group reads on Kafka, up to the given ones."""
    consumer = Consumer(client(kafka, group_id=group, auto_offset_reset="error"))
    consumer.subscribe([TOPIC])
    keys: list[bytes | None] = []

    def has_read_all() -> bool:
        for record in consumer.consume(10_000, 0.05):
            assert not record.error(), f"{group} cannot resume: {record.error()}"
            keys.append(record.key())
        return last_keys <= set(keys)

    story.wait(f"{group} reads to the end", has_read_all)
    consumer.close()
    return keys


def switch(story: Story, kafka: str, original: list[list[Message]]) -> int:
    """Moves both groups and the producer to Kafka. Returns how many records the lagging group reads again."""
    commit(story.living().addr, "audit", [it[-LAG].offset() or 0 for it in original])
    commit(story.living().addr, "billing", [(it[-1].offset() or 0) + 1 for it in original])
    audit, billing = Offsets(kafka, "audit"), Offsets(kafka, "billing")
    story.wait("no lag of billing on Kafka", lambda: billing.has_no_lag(TOPIC))
    # An offset of 1 or less may still be the translation of the group's first commit.
    story.wait("the offsets of audit on Kafka", lambda: min(audit.committed(TOPIC) or [0]) > 1)
    story.kill("mirror")

    writer = Writer(kafka, TOPIC)
    for partition in PARTITIONS:
        writer.send(key=f"new order {partition}", value="1 item", partition=partition)
    writer.flush()
    new = {it.key() for it in writer.acknowledged}
    read = resume(story, kafka, "billing", new)
    assert len(read) == len(new), f"billing reads {len(read) - len(new)} records again"
    read, unread = resume(story, kafka, "audit", new), new | {it.key() for records in original for it in records[-LAG:]}
    assert unread <= set(read), f"audit skips {len(unread - set(read))} records"
    return len(read) - len(unread)


def topics_of(address: str) -> list[str]:
    return [it for it in AdminClient(client(address)).list_topics(timeout=60).topics if not it.startswith("__")]


def run(story: Story) -> str:
    kafka = start_kafka(story)
    writer = prepare_source(story.address)
    # The groups exist before MirrorMaker does, as they would in a real move.
    for group in ("audit", "billing"):
        commit(story.address, group, [DELETED for _ in PARTITIONS])
    config = story.write_config("mirror.properties", {"kafka-1:9092": kafka}, TIMERS)
    story.start_java("mirror", "kafka", "org.apache.kafka.connect.mirror.MirrorMaker", config)
    story.wait("the topic on Kafka", lambda: TOPIC in topics_of(kafka))
    copy = Reader(kafka, TOPIC)
    with repeating(lambda: write_order(writer), 200):
        copy.await_more(story, 1000, "at first")
        story.kill_coordinator("billing", TOPIC)
        copy.await_more(story, 1000, "after the broker's death")
    writer.flush()

    # Like any consumer of librdkafka, this one leaves out aborted records.
    source, count = Reader(story.address, TOPIC), writer.sent - DELETED * len(PARTITIONS)
    story.wait("the records on Seedlog", lambda: len(source.records()) == count)
    original = by_partition(source.records())
    check_copy(story, kafka, original, copy)
    repeats = switch(story, kafka, original)
    topics = topics_of(story.living().addr)
    assert topics == [TOPIC], f"MirrorMaker has written to Seedlog, which has the topics {topics}"
    return f"{count} records copied once, 2 groups skip none, the one {LAG * len(PARTITIONS)} behind repeats {repeats}"
