"""Measures share groups on Seedlog and on Kafka, and prints a table. The script needs javac, and Maven or Kafka's jars.

Four workers on Kafka's Java client, with its defaults, accept records of 200 bytes. Each load has a new group.

  backlog   they drain three partitions; the result is in records a second
  slow      a fifth worker holds the first record of one partition; the result is the records that pass it meanwhile
  paced     a producer writes at a steady rate; the result is the time from a record's due time to its delivery

Queues.java reads one command a line, "LOAD TOPIC GROUP COUNT [RATE]", and prints its numbers.
"""

import argparse
import itertools
import subprocess
import sys
import tempfile
from pathlib import Path

from checkout import HERE, TARGET
from subjects import Kind, Running, Subject, find_kafka, run, started, warm_up
from table import Table, new_table, print_table, rotated

PACE, SLOW_SECONDS = 500, 5


class Client:
    """One JVM for all loads on one subject, so that it gets warm too."""

    def __init__(self, process: subprocess.Popen[str], running: Running, tool: Path) -> None:
        self.process, self.running, self.tool = process, running, tool
        self.groups = (f"group-{it}" for it in itertools.count())

    def load(self, name: str, topic: str, *numbers: int) -> list[float]:
        group, reset = next(self.groups), "latest" if name == "paced" else "earliest"
        run(self.tool, "group", "config", group, f"share.auto.offset.reset={reset}", "-b", self.running.addresses)
        print(name, topic, group, *numbers, file=self.process.stdin, flush=True)
        line = self.process.stdout.readline() if self.process.stdout else ""
        if not line:
            sys.exit("the client has failed")
        return [float(it) for it in line.split()]

    def backlog(self, records: int) -> list[float]:
        """Returns the costs of a record in µs: its share of the time, and the brokers' CPU time."""
        before = self.running.cpu_seconds()
        [rate] = self.load("backlog", "backlog", records)
        return [1e6 / rate, (self.running.cpu_seconds() - before) * 1e6 / records]


def measure(client: Client, arguments: argparse.Namespace) -> dict[str, float]:
    for topic, partitions in ("backlog", 3), ("slow", 1), ("paced", 3):
        client.running.create_topic(client.tool, topic, partitions)
    for topic in "backlog", "slow":
        client.load("fill", topic, arguments.records)
    # The first round warms the client up.
    client.backlog(arguments.records)
    if not warm_up(client.running.subject, arguments.warm_up, lambda: client.backlog(arguments.records)):
        print("  Kafka is still getting faster; raise --warm-up", file=sys.stderr)
    time_us, cpu_us = client.backlog(arguments.records)
    [passed] = client.load("slow", "slow", SLOW_SECONDS)
    p50, p99 = client.load("paced", "paced", 20 * PACE, PACE)
    return {"backlog, records a second": 1e6 / time_us, "backlog, brokers' CPU µs a record": cpu_us,
            f"records that pass a slow one in {SLOW_SECONDS} s": passed, "paced, p50, ms": p50, "paced, p99, ms": p99}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("binary", type=Path, help="a build of Seedlog")
    add("--kafka", type=Path, metavar="DIR", help="Kafka's jars; without it, Maven gets them")
    add("--replicas", type=int, choices=(1, 3), default=1, help="the number of brokers and of replicas (default: 1)")
    add("--runs", type=int, default=3, help="runs of each broker; the table has medians (default: 3)")
    add("--records", type=int, default=1_000_000, help="the records of a backlog (default: 1000000)")
    add("--warm-up", type=float, default=360, metavar="SECONDS", help="the longest warm-up of Kafka (default: 360)")
    arguments = parser.parse_args()
    if min(arguments.runs, arguments.records // 100_000, arguments.warm_up) < 1:
        parser.error("--runs and --warm-up must be at least 1, and --records at least 100000")
    TARGET.mkdir(exist_ok=True)
    tool, jars = arguments.binary.resolve(), find_kafka(arguments.kafka)
    table: Table = new_table()
    both = [Subject("Seedlog", Kind.SEEDLOG, tool), Subject("Kafka", Kind.KAFKA, jars)]
    with tempfile.TemporaryDirectory(prefix="queues-", dir=TARGET) as folder:
        run("javac", "-proc:none", "-cp", f"{jars}/*", "-d", folder, HERE / "Queues.java")
        java = ["java", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", f"{folder}:{jars}/*", "Queues"]
        for number in range(arguments.runs):
            for subject in rotated(both, number):
                with (started(subject, TARGET, replicas=arguments.replicas) as running,
                      subprocess.Popen([*java, running.addresses], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                                       text=True) as process):
                    try:
                        values = measure(Client(process, running, tool), arguments)
                    finally:
                        process.kill()
                print(f"  {subject.name}: {values}", file=sys.stderr)
                for title, value in values.items():
                    table[title,][subject.name].append(value)
    print_table(["share groups"], table, {"ratio": ("Seedlog", "Kafka")})


if __name__ == "__main__":
    main()
