"""Compares `seedlog mirror` with MirrorMaker 2. Each copies from one Kafka broker to a new Seedlog broker.

It needs confluent-kafka, and Kafka's jars as the stage `ecosystem` installs them. A rate is measured from the first
copied record to the last, so it leaves out the start of the JVM. Memory is the peak of the process.
"""

import argparse
import json
import os
import statistics
import tempfile
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from checkout import TARGET
from confluent_kafka import OFFSET_END, Consumer, Producer, TopicPartition
from harness import jvm
from harness.broker import Broker, dev
from harness.clients import client
from harness.process import LIMIT_SECONDS, Process, cpu_seconds, free_port, repeating, resident_bytes, wait_until
from subjects import kafka, run
from table import Table, new_table, print_table, rotated

RUNS, SUBJECTS = 3, ["seedlog mirror", "MirrorMaker 2"]
JARS = TARGET / "ecosystem/jars/kafka"
# Each backlog's flags for `seedlog bench produce`.
BACKLOGS = {
    "large": ["--total=2GiB", "--partitions=12", "--record-size=1KiB", "--batch-size=64KiB"],
    "tiny": ["--total=50MB", "--partitions=1000", "--record-size=100", "--batch-size=100"],
}
STEADY_RECORDS, STEADY_RATE = 20_000, 1_000


def mirror_maker(folder: Path, source: str, target: str, topic: str) -> list[str]:
    """The heap and the collector are those of its start script. It gets a task for each core."""
    internal = "", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic."
    storage = "config.storage.", "offset.storage.", "status.storage."
    config = jvm.write_properties(folder / "mirror.properties", {
        "clusters": "old,new", "old.bootstrap.servers": source, "new.bootstrap.servers": target,
        "old->new.enabled": "true", "old->new.topics": topic, "tasks.max": os.process_cpu_count(),
        "replication.policy.class": "org.apache.kafka.connect.mirror.IdentityReplicationPolicy",
        "old.consumer.isolation.level": "read_committed", "new.producer.enable.idempotence": "true",
        "offset-syncs.topic.location": "target", "emit.heartbeats.enabled": "false",
        "sync.topic.acls.enabled": "false", "plugin.discovery": "service_load",
        **{f"{it}replication.factor": 1 for it in (*internal, *storage)},
    })
    options = "-Xms256M", "-Xmx2G", "-XX:+UseG1GC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
    return ["java", *options, "-cp", f"{JARS}/*", "org.apache.kafka.connect.mirror.MirrorMaker", config]


@contextmanager
def copying(binary: Path, subject: str, source: str, topic: str) -> Iterator[tuple[Broker, Process]]:
    os.sync()
    with tempfile.TemporaryDirectory(dir=TARGET) as name, dev(binary, Path(name), "--no-http") as target:
        argv = [str(binary), "mirror", "run", topic, "--from", source, "-b", target.addr]
        if subject == SUBJECTS[1]:
            argv = mirror_maker(Path(name), source, target.addr, topic)
        with Process(argv, Path(name) / "mirror.log") as process:
            wait_until("the copy", lambda: topic in target.seedlog("topic", "ls").split(), LIMIT_SECONDS)
            yield target, process


def records(binary: Path, address: str, topic: str) -> int:
    described = json.loads(run(binary, "topic", "describe", topic, "--format=json", "-b", address))
    return sum(it["end"] or 0 for it in described["partitions"])


def backlog(binary: Path, source: str, topic: str, table: Table) -> None:
    produced = json.loads(run(binary, "bench", "produce", topic, *BACKLOGS[topic], "--format=json", "-b", source))
    total = records(binary, source, topic)
    for number in range(RUNS):
        for subject in rotated(SUBJECTS, number):
            with copying(binary, subject, source, topic) as (target, process):
                while not (first := records(binary, target.addr, topic)):
                    time.sleep(0.05)
                began, cpu = time.monotonic(), cpu_seconds(process.process.pid)
                while records(binary, target.addr, topic) < total:
                    process.check()
                    time.sleep(0.2)
                rate = (total - first) / (time.monotonic() - began)
                table[topic, "MB/s"][subject].append(rate * produced["bytes"] / total / 1e6)
                table[topic, "thousand records/s"][subject].append(rate / 1e3)
                table[topic, "its CPU, s"][subject].append(cpu_seconds(process.process.pid) - cpu)
                table[topic, "memory, MiB"][subject].append(resident_bytes(process.process.pid, "VmHWM") / 2**20)


def delays_ms(source: str, target: Broker, topic: str) -> list[float]:
    """The times from a record's creation until a consumer of the copy has it. The first half warms up."""
    producer, delays = Producer(client(source, linger_ms=0)), list[float]()

    def write() -> None:
        for _ in range(10):
            producer.produce(topic, f"{time.time():<1000}")
        producer.poll(0)

    with repeating(write, STEADY_RATE // 10), closing(Consumer(client(target.addr, group_id="lag"))) as consumer:
        consumer.assign([TopicPartition(topic, it, OFFSET_END) for it in range(3)])
        while len(delays) < STEADY_RECORDS:
            if (record := consumer.poll(1)) and (value := record.value()) and not record.error():
                delays.append((time.time() - float(value)) * 1000)
    return delays[STEADY_RECORDS // 2:]


def steady(binary: Path, source: str, table: Table) -> None:
    for number in range(RUNS):
        for subject in rotated(SUBJECTS, number):
            topic = f"steady-{number}-{SUBJECTS.index(subject)}"
            run(binary, "topic", "create", topic, "--partitions=3", "-b", source)
            with copying(binary, subject, source, topic) as (target, _):
                percentiles = statistics.quantiles(delays_ms(source, target, topic), n=100)
            for it in 50, 99:
                table["steady", f"lag p{it}, ms"][subject].append(percentiles[it - 1])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=lambda it: Path(it).resolve())
    parser.add_argument("loads", nargs="*", choices=[*BACKLOGS, "steady"])
    arguments, table = parser.parse_args(), new_table()
    source, controller = (f"127.0.0.1:{free_port()}" for _ in range(2))
    with (tempfile.TemporaryDirectory(dir=TARGET) as name,
          kafka(JARS, Path(name), jvm.listeners(1, source, {1: controller})) as broker):
        wait_until("Kafka", lambda: broker.has_printed(jvm.KAFKA_IS_READY), LIMIT_SECONDS)
        for load in arguments.loads or [*BACKLOGS, "steady"]:
            if load in BACKLOGS:
                backlog(arguments.binary, source, load, table)
            else:
                steady(arguments.binary, source, table)
    print_table(["load", "measure"], table, {"ratio": (SUBJECTS[0], SUBJECTS[1])})


if __name__ == "__main__":
    main()
