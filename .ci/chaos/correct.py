"""Correct applications on librdkafka: correct.py producer|consumer|copier|worker PROTOCOL"""
import itertools
import os
import signal
import sys
import threading
import time
import uuid
from collections.abc import Callable
from typing import Any

from confluent_kafka import Consumer, KafkaException, Producer, ShareConsumer, TopicPartition

STOP = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: STOP.set())
COMMON = {"bootstrap.servers": os.environ["SEEDLOG_BOOTSTRAP"], "log_level": 2}
# If a broker dies while it is asked for metadata, the consumer joins its group only after the next refresh.
READER = {"client.id": "reader", "group.id": "billing", "topic.metadata.refresh.interval.ms": 2000}


def new_producer(settings: dict[str, Any]) -> Producer:
    return Producer({**COMMON, "client.id": "writer", "enable.idempotence": True, **settings})


def new_consumer(settings: dict[str, Any]) -> Consumer:
    return Consumer({**COMMON, **READER, "auto.offset.reset": "earliest", **settings})


def produce(settings: dict[str, Any]) -> None:
    producer, run = new_producer(settings), uuid.uuid4()
    for number in itertools.takewhile(lambda _: not STOP.wait(0.005), itertools.count()):
        producer.produce("orders", f"{run}-{number}", str(number))
        producer.poll(0)
    assert producer.flush(20) == 0


def consume(protocol: str) -> None:
    consumer = new_consumer({"group.protocol": protocol, "auto.commit.interval.ms": 500})
    consumer.subscribe(["orders"])
    while not STOP.is_set():
        consumer.poll(0.1)
    consumer.close()


def start_over() -> None:
    if STOP.is_set():
        os._exit(0)
    os.execv(sys.executable, [sys.executable, *sys.argv])


def retried(call: Any, *args: Any) -> None:
    while True:
        try:
            call(*args)
            return
        except KafkaException as error:
            if error.args[0].fatal():
                start_over()
            if not error.args[0].retriable():
                raise


def copy(protocol: str) -> None:
    """Copies orders to invoices exactly once."""
    producer = new_producer({"transactional.id": "copier"})
    retried(producer.init_transactions)
    session = {"session.timeout.ms": 6000} if protocol == "classic" else {}
    consumer = new_consumer({"group.protocol": protocol, "enable.auto.commit": False, **session})
    batch: list[Any] = []

    def drop_revoked(_: Consumer, revoked: list[TopicPartition]) -> None:
        batch[:] = [it for it in batch if it.partition() not in {key.partition for key in revoked}]

    consumer.subscribe(["orders"], on_revoke=drop_revoked, on_lost=drop_revoked)
    while not STOP.is_set():
        batch.clear()
        until = time.monotonic() + 0.1
        while time.monotonic() < until:
            if (message := consumer.poll(0.02)) is not None and not message.error():
                batch.append(message)
        if not batch:
            continue
        ends = {it.partition(): it.offset() + 1 for it in batch}
        # send_offsets_to_transaction ignores its timeout, and may hang after the group's coordinator has left the
        # cluster (librdkafka #5456 and #5511).
        watchdog = threading.Timer(8, start_over)
        watchdog.start()
        try:
            producer.begin_transaction()
            for it in batch:
                producer.produce("invoices", it.value(), it.key())
            offsets = [TopicPartition("orders", index, end) for index, end in ends.items()]
            retried(producer.send_offsets_to_transaction, offsets, consumer.consumer_group_metadata())
            retried(producer.commit_transaction)
        except KafkaException:
            retried(producer.abort_transaction)
            for index, start in {it.partition(): it.offset() for it in reversed(batch)}.items():
                consumer.seek(TopicPartition("orders", index, start))
        finally:
            watchdog.cancel()
    consumer.close()


def work(accepts_first: bool = False) -> None:
    """Copies orders to invoices at least once, in a share group. A commit accepts the records of the last poll."""
    producer, consumer = new_producer({}), ShareConsumer({**COMMON, **READER})
    consumer.subscribe(["orders"])
    while not STOP.is_set():
        try:
            batch = [it for it in consumer.poll(0.1) if not it.error()]
        except KafkaException as error:
            assert not error.args[0].fatal(), error
            continue
        if accepts_first:
            consumer.commit_sync(10)
        for it in batch:
            producer.produce("invoices", it.value(), it.key())
        producer.flush()
        consumer.commit_sync(10)
    consumer.close()


if __name__ == "__main__":
    role, protocol = sys.argv[1:]
    roles: dict[str, Callable[[], None]] = {
        "producer": lambda: produce({}),
        "consumer": lambda: consume(protocol),
        "copier": lambda: copy(protocol),
        "worker": work,
    }
    roles[role]()
