"""Services with one common mistake each, and their correct twins, on clients' defaults: pairs.py NAME wrong|right

They read `orders`, and write `invoices` as a topic or as a table.
"""
import os
import signal
import sqlite3
import sys
import threading
import time
from collections.abc import Callable
from typing import Any

import kafka
from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition
from kafka.errors import KafkaError

STOP = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: STOP.set())
SERVERS = os.environ["SEEDLOG_BOOTSTRAP"]
QUIET = {"bootstrap.servers": SERVERS, "log_level": 2}


def subscribed(settings: dict[str, Any]) -> Consumer:
    consumer = Consumer({**QUIET, "group.id": "billing", "auto.offset.reset": "earliest", **settings})
    consumer.subscribe(["orders"])
    return consumer


def batch_of(consumer: Consumer) -> list[Message]:
    return [it for it in consumer.consume(500, 0.1) if not it.error()]


def commit(consumer: Any, **options: Any) -> None:
    try:
        consumer.commit(**options)
    except (KafkaException, KafkaError) as error:
        print("the records will come again:", error, file=sys.stderr)


def database() -> sqlite3.Connection:
    return sqlite3.connect(os.path.join(os.environ["SEEDLOG_STATE_DIR"], "shop.db"))


def raise_failure(error: Any, _: Message) -> None:
    if error:
        raise KafkaException(error)


def auto_commits_unawaited_sends(is_right: bool) -> None:
    producer, consumer = Producer(QUIET), subscribed({"enable.auto.offset.store": not is_right})
    while not STOP.is_set():
        batch = batch_of(consumer)
        for it in batch:
            producer.produce("invoices", it.value(), it.key(), on_delivery=raise_failure)
        producer.poll(0)
        if is_right:
            producer.flush()
            for it in batch:
                try:
                    consumer.store_offsets(it)
                except KafkaException:
                    # The partition is revoked.
                    pass
    producer.flush()
    consumer.close()


def aborts_without_a_rewind(is_right: bool) -> None:
    def retried(call: Callable[..., Any], *args: Any) -> Any:
        while True:
            try:
                return call(*args)
            except KafkaException as error:
                # The command is started again, with a new producer.
                if error.args[0].fatal():
                    os._exit(0)
                if not error.args[0].retriable():
                    raise

    producer = Producer({**QUIET, "transactional.id": "billing"})
    retried(producer.init_transactions)
    consumer = subscribed({"enable.auto.commit": False})
    while not STOP.is_set():
        if not (batch := batch_of(consumer)):
            continue
        # The manual lists two ways in which librdkafka hangs here.
        watchdog = threading.Timer(10, os._exit, [0])
        watchdog.start()
        producer.begin_transaction()
        try:
            for it in batch:
                producer.produce("invoices", it.value(), it.key())
            ends = {it.partition(): int(it.offset() or 0) + 1 for it in batch}
            offsets = [TopicPartition("orders", index or 0, end) for index, end in ends.items()]
            retried(producer.send_offsets_to_transaction, offsets, consumer.consumer_group_metadata())
            retried(producer.commit_transaction)
        except KafkaException:
            retried(producer.flush)
            retried(producer.abort_transaction)
            if is_right:
                for index, start in {it.partition(): it.offset() for it in reversed(batch)}.items():
                    consumer.seek(TopicPartition("orders", index or 0, start or 0))
        finally:
            watchdog.cancel()
    consumer.close()


def marks_its_outbox_early(is_right: bool) -> None:
    producer, consumer, db = Producer(QUIET), subscribed({"enable.auto.commit": False}), database()
    db.execute("create table if not exists outbox (id text primary key, sent integer default 0)")
    while not STOP.is_set():
        if batch := batch_of(consumer):
            with db:
                keys = [((it.key() or b"").decode(),) for it in batch]
                db.executemany("insert or ignore into outbox (id) values (?)", keys)
            commit(consumer, asynchronous=False)
        rows = db.execute("select id from outbox where not sent").fetchall()
        for (key,) in rows:
            producer.produce("invoices", key, key, on_delivery=raise_failure)
        if is_right:
            producer.flush()
        with db:
            db.executemany("update outbox set sent = 1 where id = ?", rows)
        producer.flush()
    consumer.close()


def commits_before_it_stores(is_right: bool) -> None:
    consumer, db = subscribed({"enable.auto.commit": False}), database()
    db.execute("create table if not exists invoices (id text primary key)")
    while not STOP.is_set():
        if not (batch := batch_of(consumer)):
            continue
        if not is_right:
            commit(consumer, asynchronous=False)
        with db:
            db.executemany("insert or ignore into invoices values (?)", [((it.key() or b"").decode(),) for it in batch])
        if is_right:
            commit(consumer, asynchronous=False)
    consumer.close()


def pure_consumer(**settings: Any) -> kafka.KafkaConsumer:
    return kafka.KafkaConsumer(
        "orders", bootstrap_servers=SERVERS, group_id="billing", auto_offset_reset="earliest", **settings
    )


def stores_without_a_unique_key(is_right: bool) -> None:
    consumer, db = pure_consumer(), database()
    db.execute(f"create table if not exists invoices (id text {'primary key' if is_right else ''})")
    while not STOP.is_set():
        keys = [(it.key.decode(),) for batch in consumer.poll(1000).values() for it in batch]
        with db:
            db.executemany("insert or ignore into invoices values (?)", keys)
    consumer.close()


def buffers_behind_auto_commit(is_right: bool) -> None:
    producer, consumer = kafka.KafkaProducer(bootstrap_servers=SERVERS), pure_consumer(enable_auto_commit=not is_right)
    while not STOP.is_set():
        buffer, until = [], time.monotonic() + 2
        while time.monotonic() < until and not STOP.is_set():
            buffer += [it for batch in consumer.poll(1000).values() for it in batch]
        for sent in [producer.send("invoices", it.value, it.key) for it in buffer]:
            sent.get()
        if is_right:
            commit(consumer)
    consumer.close()


def retries_out_of_order(is_right: bool) -> None:
    producer, consumer = Producer({**QUIET, "enable.idempotence": is_right}), subscribed({"enable.auto.commit": False})
    while not STOP.is_set():
        until = time.monotonic() + 1
        while time.monotonic() < until:
            for it in batch_of(consumer):
                producer.produce("invoices", it.value(), it.key(), on_delivery=raise_failure)
        producer.flush()
        commit(consumer, asynchronous=False)
    consumer.close()


SERVICES: list[Callable[[bool], None]] = [
    auto_commits_unawaited_sends,
    aborts_without_a_rewind,
    marks_its_outbox_early,
    commits_before_it_stores,
    stores_without_a_unique_key,
    buffers_behind_auto_commit,
    retries_out_of_order,
]

if __name__ == "__main__":
    name, form = sys.argv[1:]
    next(it for it in SERVICES if it.__name__ == name)(form == "right")
