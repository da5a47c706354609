"""Correct applications that a careless check would accuse: unusual.py NAME"""
import sys
import time
from collections.abc import Callable
from typing import Any

from correct import STOP, new_consumer, new_producer


def is_slow_and_has_not_committed_yet() -> None:
    consumer = new_consumer({})
    consumer.subscribe(["orders"])
    while not STOP.wait(0.02):
        consumer.poll(0.1)
    consumer.close()


def waits_behind_an_open_transaction() -> None:
    producer, consumer = new_producer({"transactional.id": "idle"}), new_consumer({"auto.commit.interval.ms": 100})
    producer.init_transactions()
    consumer.subscribe(["orders"])
    while len(consumer.consume(10, 0.1)) == 0:
        pass
    producer.begin_transaction()
    producer.produce("orders", "open")
    producer.flush()
    while not STOP.is_set():
        consumer.poll(0.1)
    consumer.close()


def writes_late_from_an_outbox() -> None:
    producer, consumer = new_producer({}), new_consumer({"auto.commit.interval.ms": 100})
    consumer.subscribe(["orders"])
    outbox: list[tuple[float, Any]] = []
    while not STOP.is_set():
        outbox += [(time.monotonic() + 8, it) for it in consumer.consume(100, 0.1)]
        while outbox and outbox[0][0] < time.monotonic():
            producer.produce("invoices", key=outbox.pop(0)[1].key())
        producer.flush()


def commits_every_200_records() -> None:
    consumer, count = new_consumer({"enable.auto.commit": False}), 0
    consumer.subscribe(["orders"])
    while not STOP.is_set():
        if consumer.poll(0.1) is not None and (count := count + 1) % 200 == 0:
            consumer.commit(asynchronous=False)


def only_produces() -> None:
    producer = new_producer({"enable.idempotence": True})
    while not STOP.wait(0.02):
        producer.produce("orders", str(time.monotonic()))
    producer.flush()


def rebalances_cooperatively() -> None:
    consumer = new_consumer({"partition.assignment.strategy": "cooperative-sticky", "auto.commit.interval.ms": 100})
    consumer.subscribe(["orders"])
    while not STOP.is_set():
        consumer.poll(0.1)
    consumer.close()


def shares_its_group() -> None:
    consumer = new_consumer({"auto.commit.interval.ms": 100})
    consumer.subscribe(["orders"])
    while not STOP.is_set():
        consumer.poll(0.1)
    consumer.close()


def repeats_its_work_with_the_same_timestamps() -> None:
    producer = new_producer({"enable.idempotence": False, "retries": 0})
    for number in range(5):
        producer.produce("orders", str(number), timestamp=1_000_000_000_000 + number)
        producer.flush()


APPLICATIONS: list[Callable[[], None]] = [
    is_slow_and_has_not_committed_yet,
    waits_behind_an_open_transaction,
    writes_late_from_an_outbox,
    commits_every_200_records,
    only_produces,
    rebalances_cooperatively,
    shares_its_group,
    repeats_its_work_with_the_same_timestamps,
]

if __name__ == "__main__":
    next(it for it in APPLICATIONS if it.__name__ == sys.argv[1])()
