"""Small applications with one mistake each, and their mended twins: faulty.py NAME faulty|mended FOLDER"""
import fcntl
import itertools
import sys
import uuid
from collections.abc import Callable
from pathlib import Path

from confluent_kafka import OFFSET_END, Consumer, KafkaException, TopicPartition
from correct import STOP, consume, copy, new_consumer, new_producer, produce, work


def commit(consumer: Consumer) -> None:
    try:
        consumer.commit(asynchronous=False)
    except KafkaException:
        # After a rebalance the records come again.
        pass


def retries_without_idempotence(is_mended: bool) -> None:
    produce({"enable.idempotence": is_mended})


def never_retries(is_mended: bool) -> None:
    produce({} if is_mended else {"enable.idempotence": False, "retries": 0})


def waits_for_the_leader_alone(is_mended: bool) -> None:
    produce({} if is_mended else {"enable.idempotence": False, "acks": 1})


def sends_again_after_a_timeout(is_mended: bool) -> None:
    producer = new_producer({})
    while not STOP.wait(0.01):
        value = str(uuid.uuid4())
        producer.produce("orders", value)
        if producer.flush(0.25) > 0 and not is_mended:
            producer.produce("orders", value)
        producer.flush()


def seeks_to_the_end_at_each_assignment(is_mended: bool) -> None:
    def to_the_end(consumer: Consumer, assigned: list[TopicPartition]) -> None:
        if not is_mended:
            consumer.assign([TopicPartition(it.topic, it.partition, OFFSET_END) for it in assigned])

    consumer = new_consumer({"enable.auto.commit": False})
    consumer.subscribe(["orders"], on_assign=to_the_end)
    while not STOP.is_set():
        if consumer.consume(20, 0.1):
            commit(consumer)
    consumer.close()


def waits_for_a_stale_lock_file(is_mended: bool, serve: Callable[[], None] = lambda: consume("classic")) -> None:
    lock = Path(sys.argv[3], "lock")
    while lock.exists() and not is_mended:
        if STOP.wait(0.1):
            return
    # The kernel releases this lock when its owner dies.
    with lock.open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        serve()
        lock.unlink()


def waits_for_a_stale_lock_file_as_a_worker(is_mended: bool) -> None:
    waits_for_a_stale_lock_file(is_mended, work)


def exits_after_a_timeout(is_mended: bool) -> None:
    producer = new_producer({})
    # The first record waits for the connections.
    producer.produce("orders", "first")
    producer.flush()
    while not STOP.wait(0.01):
        producer.produce("orders", str(uuid.uuid4()))
        if producer.flush(25 if is_mended else 0.25) > 0:
            sys.exit("Kafka does not respond")


def commits_before_it_writes(is_mended: bool) -> None:
    producer, consumer = new_producer({}), new_consumer({"enable.auto.commit": False})
    consumer.subscribe(["orders"])
    while not STOP.is_set():
        batch = [it for it in consumer.consume(20, 0.1) if not it.error()]
        if batch and not is_mended:
            commit(consumer)
        for it in batch:
            producer.produce("invoices", it.value(), it.key())
        producer.flush()
        if batch and is_mended:
            commit(consumer)
    consumer.close()


def accepts_before_it_writes(is_mended: bool) -> None:
    work(accepts_first=not is_mended)


def copies_without_a_transaction(is_mended: bool) -> None:
    if is_mended:
        copy("classic")
    else:
        commits_before_it_writes(is_mended=True)


def exits_within_a_transaction(is_mended: bool) -> None:
    producer = new_producer({"transactional.id": "writer"})
    producer.init_transactions()
    while True:
        producer.begin_transaction()
        producer.produce("orders", str(uuid.uuid4()))
        producer.flush()
        if STOP.wait(0.1) and not is_mended:
            return
        is_last = STOP.is_set() and is_mended
        producer.commit_transaction()
        if is_last:
            return


def reads_aborted_records(is_mended: bool) -> None:
    producer = new_producer({"transactional.id": "writer"})
    producer.init_transactions()
    consumer = new_consumer({"isolation.level": "read_committed" if is_mended else "read_uncommitted"})
    consumer.subscribe(["orders"])
    for end in itertools.cycle([producer.commit_transaction, producer.abort_transaction]):
        producer.begin_transaction()
        producer.produce("orders", str(uuid.uuid4()))
        producer.flush()
        end()
        consumer.consume(100, 0.1)
        if STOP.is_set():
            break
    consumer.close()


APPLICATIONS: list[Callable[[bool], None]] = [
    retries_without_idempotence,
    never_retries,
    waits_for_the_leader_alone,
    sends_again_after_a_timeout,
    seeks_to_the_end_at_each_assignment,
    waits_for_a_stale_lock_file,
    waits_for_a_stale_lock_file_as_a_worker,
    exits_after_a_timeout,
    commits_before_it_writes,
    accepts_before_it_writes,
    copies_without_a_transaction,
    exits_within_a_transaction,
    reads_aborted_records,
]

if __name__ == "__main__":
    name, form = sys.argv[1:3]
    next(it for it in APPLICATIONS if it.__name__ == name)(form == "mended")
