"""kafka-go and sarama: each produces and consumes in a group, and kafka-go reads a compacted topic."""
import os
import signal
import struct
from pathlib import Path

from confluent_kafka import Consumer, TopicPartition
from harness.broker import Broker, dev
from harness.process import output, wait_until
from harness.wire import Connection, array, text
from writers import CODECS, RECORDS

PROGRAM = os.path.join(os.path.dirname(os.path.abspath(__file__)), "go/seedlog-go-clients")
LIMIT = 90
# Partition, offset, key and value.
Row = tuple[int, int, str, str]


def go(broker: Broker, client: str, verb: str, *rest: object, lines: str = "") -> list[Row]:
    rows = map(str.split, output([PROGRAM, client, verb, broker.addr, *map(str, rest)], lines, LIMIT).splitlines())
    return [(int(partition), int(offset), key, value) for partition, offset, key, value in rows]


def produce_and_consume(broker: Broker, client: str) -> None:
    """A second member goes on after a kill -9 exactly where the first has committed."""
    broker.seedlog("topic", "create", client, "--partitions", "2")
    acknowledged: list[Row] = []
    for codec in CODECS:
        lines = "".join(f"{i % 2} k{i % 17} {codec}-{i}-{'x' * i}\n" for i in range(RECORDS))
        acknowledged += go(broker, client, "produce", client, codec, lines=lines)
    total = len(CODECS) * RECORDS
    assert len(set(acknowledged)) == total, f"{client}: {len(acknowledged)} of {total} records were acknowledged"
    print(f"   {client}: {total} records acknowledged", flush=True)
    read = go(broker, client, "consume", client, client, total // 3)
    broker.stop(signal.SIGKILL)
    broker.start()
    broker.wait_until_ready()
    read += go(broker, client, "consume", client, client, total - total // 3)
    by_partition = sorted(read, key=lambda row: row[0])
    assert by_partition == sorted(acknowledged), f"{client}: its group did not get each record once and in order"
    print(f"   {client}: {total} records consumed once by two members of a group", flush=True)


def read_compacted(broker: Broker) -> None:
    """The first segment keeps three records, and ends with a batch that compaction has emptied."""
    configs = ["cleanup.policy=compact", "segment.bytes=1048576", "min.cleanable.dirty.ratio=0.01"]
    broker.seedlog("topic", "create", "compacted", *(f"--config={it}" for it in configs))
    keys = ["a", "b", "c", *(f"k{i % 5}" for i in range(35))]
    # More than a segment of other keys closes the segments before them, whenever the broker writes behind.
    keys += [f"last{i}" for i in range(14)]
    go(broker, "kafka-go", "produce", "compacted", "none", lines="".join(f"0 {it} {'v' * 100_000}\n" for it in keys))
    kept = [0, 1, 2, *range(33, len(keys))]

    def is_compacted() -> bool:
        return len(broker.seedlog("consume", "compacted", "--until-end", limit=LIMIT).splitlines()) == len(kept)

    wait_until("compaction", is_compacted)
    read = [(offset, key) for _, offset, key, _ in go(broker, "kafka-go", "read", "compacted", len(kept))]
    assert read == [(offset, keys[offset]) for offset in kept], f"kafka-go read {read}"
    print(f"   kafka-go: {len(read)} records of a compacted topic read once, to its end", flush=True)


def end_of_epoch(broker: Broker, topic: str, epoch: int) -> int:
    """OffsetForLeaderEpoch version 3 for partition 0, as a Java consumer asks before it resumes."""
    topics = array([text(topic) + array([struct.pack(">iii", 0, -1, epoch)])])
    with Connection(broker.port) as connection:
        response = connection.call((23, 3, struct.pack(">i", -1) + topics))
    error, _, _, end = struct.unpack(">hiiq", response.data[-18:])
    assert error == 0, f"OffsetForLeaderEpoch: error {error}"
    return int(end)


def commit_with_epoch_0(broker: Broker) -> None:
    """A consumer goes back if the epoch of a committed offset ends below it, and kafka-go always commits epoch 0."""
    broker.seedlog("topic", "create", "moved")
    go(broker, "kafka-go", "produce", "moved", "none", lines="0 k v\n" * 10)
    go(broker, "kafka-go", "commit", "moved", "moved", 7)
    consumer = Consumer({"bootstrap.servers": broker.addr, "group.id": "moved", "log_level": 3})
    [committed] = consumer.committed([TopicPartition("moved", 0)], LIMIT)
    consumer.close()
    assert (committed.offset, committed.leader_epoch) == (7, 0), committed
    end = end_of_epoch(broker, "moved", 0)
    assert end == 10, f"epoch 0 ends at {end} of 10 records, so a consumer takes offset 7 for truncated"
    print("   kafka-go: its commit with leader epoch 0 is not taken for a truncation", flush=True)


def run(binary: str, folder: str) -> None:
    with dev(binary, Path(folder), "--config=group.initial.rebalance.delay.ms=0") as broker:
        for client in ("kafka-go", "sarama"):
            produce_and_consume(broker, client)
        read_compacted(broker)
        commit_with_epoch_0(broker)
        broker.stop(signal.SIGTERM)
