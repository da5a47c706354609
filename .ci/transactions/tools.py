"""Kafka's TransactionsCommand and DumpLogSegments."""
import json
import re
import signal
from pathlib import Path

from common import ONE_COORDINATOR, STATE_TOPIC, java
from confluent_kafka import Producer
from harness.clients import PARTITIONS, is_stable, open_transaction, read
from harness.cluster import Cluster
from harness.process import LIMIT_SECONDS, output, wait_until

PACKAGE = "org.apache.kafka.tools"
TOPIC = "orders"
JOURNAL_BYTES = 1 << 20
OPTIONS = [*ONE_COORDINATOR, f"--journal-initial-bytes={JOURNAL_BYTES}", f"--journal-max-bytes={JOURNAL_BYTES}"]
PARTITION = ("--topic", TOPIC, "--partition", "0")


def write(brokers: Cluster, name: str) -> Producer:
    return open_transaction(brokers.addresses, name, TOPIC, [0], 900_000)


def transactions_command(brokers: Cluster) -> None:
    def table(*words: str) -> list[dict[str, str]]:
        text = output(java(f"{PACKAGE}.TransactionsCommand", "--bootstrap-server", brokers.addresses, *words))
        head, *rows = [it.split() for it in text.splitlines()] or [[]]
        return [dict(zip(head, row, strict=False)) for row in rows]

    states = {it["TransactionalId"]: it["TransactionState"] for it in table("list")}
    assert states == {"committed": "CompleteCommit", "aborted": "CompleteAbort", "open": "Ongoing"}, states
    [described] = table("describe", "--transactional-id", "open")
    wanted = {"CoordinatorId": str(brokers.leader(STATE_TOPIC)), "TransactionState": "Ongoing",
              "TransactionTimeoutMs": "900000", "TopicPartitions": f"{TOPIC}-0"}
    assert wanted.items() <= described.items(), described
    starts = {it["ProducerId"]: it["CurrentTransactionStartOffset"] for it in table("describe-producers", *PARTITION)}
    # Two records and their markers come before the open transaction.
    assert starts.pop(described["ProducerId"]) == "4" and list(starts.values()) == ["None", "None"], starts
    # With no time allowed, the tool asks the coordinator about every open transaction.
    hanging = table("find-hanging", "--broker-id", str(brokers.leader(TOPIC)), "--max-transaction-timeout", "0")
    assert not hanging, hanging
    assert not is_stable(brokers.addresses, TOPIC)
    table("abort", *PARTITION, "--start-offset", "4")
    wait_until("the last stable offset", lambda: is_stable(brokers.addresses, TOPIC))
    values = [it.value for it in read(brokers.addresses, TOPIC)]
    assert values == [b"committed"], values
    print("   TransactionsCommand: list, describe, describe-producers, find-hanging and abort | held", flush=True)


def dump(data: Path, topic: str, *options: str) -> str:
    files = ",".join(sorted(map(str, data.glob(f"topics/{topic}-0.*/*.log"))))
    assert files, f"{topic} has no segment"
    text = output(java(f"{PACKAGE}.DumpLogSegments", "--print-data-log", "--files", files, *options))
    assert "isvalid: true" in text and "isvalid: false" not in text, text
    return text


def dump_log_segments(brokers: Cluster) -> None:
    # Broker 1 has one journal. It writes the earlier records to their segments before it reuses that.
    brokers.create("filler", 1)
    producer = Producer({"bootstrap.servers": brokers.addresses, "batch.size": 50_000, "log_level": 0})
    for _ in range(3 * JOURNAL_BYTES // 10_000):
        producer.produce("filler", bytes(10_000))
    assert producer.flush(LIMIT_SECONDS) == 0
    brokers.brokers[1].stop(signal.SIGTERM)
    data = brokers.brokers[1].data
    text = dump(data, TOPIC)
    found = re.findall(r"^\| offset: .* (?:payload|endTxnMarker): (\w+)", text, re.MULTILINE)
    assert found == ["committed", "COMMIT", "aborted", "ABORT", "open", "ABORT"], text
    text = dump(data, STATE_TOPIC, "--transaction-log-decoder")
    states: dict[str, list[int]] = {}
    for key, value in re.findall(r"^\| offset: .* key: (.*) payload: (.*)$", text, re.MULTILINE):
        name = json.loads(key)["data"]["transactionalId"]
        states.setdefault(name, []).append(json.loads(value)["data"]["transactionStatus"])
    # Kafka numbers the states Empty, Ongoing, PrepareCommit, PrepareAbort, CompleteCommit and CompleteAbort from 0.
    assert states == {"committed": [0, 1, 2, 4], "aborted": [0, 1, 3, 5], "open": [0, 1]}, text
    print(f"   DumpLogSegments decodes markers and {STATE_TOPIC} | held", flush=True)


def run(binary: str, folder: Path) -> None:
    with Cluster(binary, folder, OPTIONS) as brokers:
        brokers.create(TOPIC, len(PARTITIONS))
        write(brokers, "committed").commit_transaction(LIMIT_SECONDS)
        wait_until("the commit's marker", lambda: is_stable(brokers.addresses, TOPIC))
        write(brokers, "aborted").abort_transaction(LIMIT_SECONDS)
        wait_until("the abort's marker", lambda: is_stable(brokers.addresses, TOPIC))
        write(brokers, "open")
        transactions_command(brokers)
        dump_log_segments(brokers)
