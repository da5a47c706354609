"""Fetch lists the same aborted transactions as Apache Kafka, for the same log and range."""
import random
import struct
from pathlib import Path

from common import java
from confluent_kafka import Producer
from harness import jvm
from harness.broker import dev
from harness.clients import client
from harness.process import LIMIT_SECONDS, free_port, held, wait_until
from harness.wire import Connection, array, produce, records, text

TOPIC = "t"
FETCH = 1
LOG_END = 90


def fetch(connection: Connection, offset: int, max_bytes: int) -> tuple[int, list[int]]:
    """The high watermark, and the first offsets of the aborted transactions.

    Kafka rounds the end of a response up to an entry of its index, so those that begin after the records are left out.
    """
    partition = struct.pack(">iqi", 0, offset, max_bytes)
    body = struct.pack(">iiiib", -1, 0, 1, max_bytes, 1) + array([text(TOPIC) + array([partition])])
    response = connection.call((FETCH, 4, body))
    high_watermark, _, count = response.take(f"{20 + len(TOPIC)}xqqi")
    aborted = [response.take("qq")[1] for _ in range(count)]
    last = max((it[0] for it in records(response.bytes(max(response.take("i"), 0)))), default=-1)
    return high_watermark, [it for it in aborted if it <= last]


def write_log(connection: Connection, port: int) -> None:
    """Three producers interleave their transactions with plain records. Each step appends one batch."""
    producers = [Producer(client(f"127.0.0.1:{port}", transactional_id=it)) for it in "abc"]
    for producer in producers:
        producer.init_transactions(LIMIT_SECONDS)
    draw, ongoing = random.Random(1), set[int]()

    def step(offset: int) -> None:
        is_ending = offset >= LOG_END - len(producers)
        index = LOG_END - 1 - offset if is_ending else draw.randrange(len(producers))
        producer = producers[index]
        if index in ongoing and (is_ending or draw.random() < 0.5):
            ongoing.remove(index)
            draw.choice([producer.commit_transaction, producer.abort_transaction])(LIMIT_SECONDS)
        elif is_ending or draw.random() < 0.3:
            connection.call(produce(TOPIC, [b"plain"], [0]))
        else:
            if index not in ongoing:
                ongoing.add(index)
                producer.begin_transaction()
            producer.produce(TOPIC, b"value")
            producer.flush(LIMIT_SECONDS)
        wait_until(f"offset {offset}", lambda: fetch(connection, 0, 1)[0] == offset + 1)

    for offset in range(LOG_END):
        step(offset)


def lists_of(port: int) -> dict[tuple[int, int], list[int]]:
    """The lists for each single batch, and for the rest of the log from each offset."""
    with Connection(port) as connection:
        connection.create_topic(TOPIC, 1, [("retention.ms", "-1")])
        write_log(connection, port)
        return {(at, size): fetch(connection, at, size)[1] for at in range(LOG_END) for size in (1, 1 << 20)}


def run(binary: str, folder: Path) -> None:
    port = free_port()
    with jvm.kafka(java(), folder, jvm.listeners(1, f"127.0.0.1:{port}", {1: f"127.0.0.1:{free_port()}"})) as kafka:
        wait_until("Kafka", lambda: kafka.has_printed(jvm.KAFKA_IS_READY), LIMIT_SECONDS)
        theirs = lists_of(port)
    with dev(binary, folder / "seedlog") as broker:
        ours = lists_of(broker.port)
    different = [(key, ours[key], wanted) for key, wanted in theirs.items() if ours[key] != wanted]
    assert not different and any(theirs.values()), f"{len(different)} lists differ: {different[:3]}"
    held(f"{len(ours)} fetches list the aborted transactions that Kafka lists")
