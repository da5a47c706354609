"""Measures transactions on Seedlog and on Kafka, with one broker and with three, and prints a table.

One producer commits transactions of one record of 200 bytes, to three partitions in turn: back to back, and paced at
20 a second. The latency runs from the begin to the return of the commit. The Java client speaks the protocol of
KIP-890, and librdkafka the older one. The script needs what compare.py needs, and javac.

A client program takes BROKERS TOPIC PARTITIONS SIZE. For each line "SECONDS RATE" of its input it runs that load, back
to back if RATE is 0. It then prints p50 and p99 in ms, and the transactions a second.
"""

import argparse
import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from checkout import HERE, TARGET
from security import Table, new_table, print_table, rotated
from subjects import Kind, Subject, build_client, find_kafka, run, started

PARTITIONS, RECORD_BYTES, PACE = 3, 200, 20
# Kafka's back-to-back transactions mostly sleep, so several producers warm its JVM up.
WARMING_PRODUCERS = 8


@contextlib.contextmanager
def producer(program: list[str], addresses: str, topic: str, name: str) -> Iterator[subprocess.Popen[str]]:
    command = [*program, addresses, topic, str(PARTITIONS), str(RECORD_BYTES)]
    environment = {**os.environ, "CLIENT_SETTINGS": f"transactional.id={name}\nlog_level=3"}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=environment) as it:
        try:
            yield it
        finally:
            it.kill()


def load(clients: list[subprocess.Popen[str]], seconds: float, rate: int) -> list[float]:
    """Runs a load on all clients at once, and returns the numbers of the first."""
    for client in clients:
        print(seconds, rate, file=client.stdin, flush=True)
    lines = [client.stdout.readline() if client.stdout else "" for client in clients]
    if not all(lines):
        sys.exit("a client has failed")
    return [float(it) for it in lines[0].split()]


def measure(subject: Subject, addresses: str, programs: dict[str, list[str]], arguments: argparse.Namespace,
            table: Table, replicas: int) -> None:
    with contextlib.ExitStack() as stack:
        def start(name: str, topic: str, transactional_id: str) -> subprocess.Popen[str]:
            return stack.enter_context(producer(programs[name], addresses, topic, transactional_id))

        clients = {name: start(name, name, name) for name in programs}
        warming = [start("librdkafka", "warm-up", f"warm-up-{nth}") for nth in range(WARMING_PRODUCERS)]
        # The Java client needs its warm-up against either broker.
        seconds = arguments.warm_up if subject.kind is Kind.KAFKA else min(arguments.warm_up, 5)
        load([*clients.values(), *(warming if subject.kind is Kind.KAFKA else [])], seconds, 0)
        for name, client in clients.items():
            p50, _, rate = load([client], arguments.seconds, 0)
            paced_p50, paced_p99, _ = load([client], arguments.seconds, PACE)
            values = {"back to back, a second": rate, "back to back, p50, ms": p50,
                      "paced, p50, ms": paced_p50, "paced, p99, ms": paced_p99}
            print(f"  {subject.name}, {replicas} replicas, {name}: {values}", file=sys.stderr)
            for title, value in values.items():
                table[str(replicas), name, title][subject.name].append(value)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("binary", type=Path, help="a build of Seedlog")
    add("--kafka", type=Path, metavar="DIR", help="Kafka's jars; without it, Maven gets them")
    add("--replicas", type=int, nargs="+", choices=(1, 3), default=(1, 3), help="the replication factors to measure")
    add("--runs", type=int, default=3, help="runs of each broker; the table has medians (default: 3)")
    add("--seconds", type=float, default=5, help="the length of a load (default: 5)")
    add("--warm-up", type=float, default=60, metavar="SECONDS", help="the warm-up of Kafka (default: 60)")
    arguments = parser.parse_args()
    if min(arguments.runs, arguments.seconds, arguments.warm_up) < 1:
        parser.error("--runs, --seconds and --warm-up must be at least 1")
    TARGET.mkdir(exist_ok=True)
    tool, jars, table = arguments.binary.resolve(), find_kafka(arguments.kafka), new_table()
    both = [Subject("Seedlog", Kind.SEEDLOG, tool), Subject("Kafka", Kind.KAFKA, jars)]
    with tempfile.TemporaryDirectory(prefix="transactions-", dir=TARGET) as folder:
        run("javac", "-proc:none", "-cp", f"{jars}/*", "-d", folder, HERE / "Transactions.java")
        quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"
        programs = {"java": ["java", quiet, "-cp", f"{folder}:{jars}/*", "Transactions"],
                    "librdkafka": [str(build_client(Path(folder))), "transactions"]}
        for replicas in arguments.replicas:
            for number in range(arguments.runs):
                for subject in rotated(both, number):
                    with started(subject, TARGET, replicas=replicas) as running:
                        for topic in (*programs, "warm-up"):
                            running.create_topic(tool, topic, PARTITIONS)
                        measure(subject, running.addresses, programs, arguments, table, replicas)
    print_table(["replicas", "client", "transactions"], table, {"ratio": ("Seedlog", "Kafka")})


if __name__ == "__main__":
    main()
