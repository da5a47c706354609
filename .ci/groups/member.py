"""One consumer of a group: member.py CLIENT ADDRESS NAME SESSION_MS GATE HABIT

NAME is both the group and the topic. It prints `owns P...` and `record P OFFSET VALUE`, and leaves
cleanly on SIGTERM. While the file GATE exists it prints `held` and stands still at the place that
HABIT names, `assigning` or `revoking`. With the habit `committing` it commits after every poll and
prints `committing` before and `committed P OFFSET` after.
"""
import os
import signal
import sys
import time

CLIENT, ADDRESS, NAME, SESSION_MS, GATE, HABIT = sys.argv[1:]
HEARTBEAT_MS = 500
COMMIT_MS = 1000
leaving = []


def say(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def stand_at_gate(place):
    if HABIT == place and os.path.exists(GATE):
        say("held")
        while os.path.exists(GATE):
            time.sleep(0.02)


def confluent():
    from confluent_kafka import Consumer

    # Offsets are stored by hand once the record is printed, so a kill cannot commit what nobody saw.
    settings = {"bootstrap.servers": ADDRESS, "group.id": NAME, "auto.offset.reset": "earliest",
                "enable.auto.offset.store": False, "enable.auto.commit": HABIT != "committing",
                "auto.commit.interval.ms": COMMIT_MS, "reconnect.backoff.max.ms": 500}
    if CLIENT == "confluent-848":
        settings["group.protocol"] = "consumer"
    else:
        settings |= {"session.timeout.ms": SESSION_MS, "heartbeat.interval.ms": HEARTBEAT_MS}
    consumer, owned = Consumer(settings), set()

    def assigned(_, partitions):
        owned.update(each.partition for each in partitions)
        say("owns", *owned)

    def revoked(_, partitions):
        stand_at_gate("revoking")
        owned.difference_update(each.partition for each in partitions)
        say("owns", *owned)

    consumer.subscribe([NAME], on_assign=assigned, on_revoke=revoked)
    while not leaving:
        message = consumer.poll(0.1)
        if message is not None and message.error():
            print(message.error(), file=sys.stderr)
        elif message is not None:
            say("record", message.partition(), message.offset(), message.value().decode())
            consumer.store_offsets(message)
            if HABIT == "committing":
                commit_aloud(consumer, message)
    consumer.close()


def commit_aloud(consumer, message):
    from confluent_kafka import KafkaException

    say("committing")
    try:
        for each in consumer.commit(message, asynchronous=False):
            if not each.error:
                say("committed", each.partition, each.offset)
    except KafkaException as error:
        print(error, file=sys.stderr)


def python_settings():
    """kafka-python and aiokafka name their settings alike."""
    return dict(bootstrap_servers=ADDRESS, group_id=NAME, auto_offset_reset="earliest",
                session_timeout_ms=int(SESSION_MS), heartbeat_interval_ms=HEARTBEAT_MS,
                auto_commit_interval_ms=COMMIT_MS)


def listener(base):
    class Listener(base):
        def on_partitions_assigned(self, assigned):
            say("owns", *(each.partition for each in assigned))

        def on_partitions_revoked(self, revoked):
            say("owns")

    return Listener()


def say_records(batches):
    for records in batches.values():
        for record in records:
            say("record", record.partition, record.offset, record.value.decode())


def kafka_python():
    import kafka

    consumer = kafka.KafkaConsumer(**python_settings())
    consumer.subscribe([NAME], listener=listener(kafka.ConsumerRebalanceListener))
    # A leader that assigns without metadata joins again, and kafka-python 3.0.12 forgets that second join
    # for good if a poll times out during it. With the metadata at hand there is no second join.
    consumer.partitions_for_topic(NAME)
    while not leaving:
        say_records(consumer.poll(200))
    consumer.close()


def aio():
    import asyncio

    import aiokafka
    from aiokafka.coordinator.assignors.roundrobin import RoundRobinPartitionAssignor

    class Assignor(RoundRobinPartitionAssignor):
        @classmethod
        def assign(cls, cluster, members):
            stand_at_gate("assigning")
            return super().assign(cluster, members)

    async def consume():
        consumer = aiokafka.AIOKafkaConsumer(partition_assignment_strategy=[Assignor], **python_settings())
        consumer.subscribe([NAME], listener=listener(aiokafka.ConsumerRebalanceListener))
        await consumer.start()
        while not leaving:
            say_records(await consumer.getmany(timeout_ms=200))
        await consumer.stop()

    asyncio.run(consume())


if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: leaving.append(True))
    {"confluent": confluent, "confluent-848": confluent, "kafka-python": kafka_python, "aiokafka": aio}[CLIENT]()
