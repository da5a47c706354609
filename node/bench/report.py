"""Measures every figure of docs/benchmarks.md in one run, and prints its tables.

It needs what compare.py and rest.py need, and about 45 GB under target/. Each round's values go to stderr.
"""

import argparse
import contextlib
import dataclasses
import itertools
import os
import sys
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import disks
import rest
from checkout import TARGET
from compare import CPU, MEMORY, P50, P99, RATE, Load, measure_load
from disks import Round
from subjects import Kind, Running, Subject, build_client, find_kafka, run, started, warm_up
from table import Table, new_table, print_table, rotated

RUNS = 3
SECONDS = 5
WARM_UP_SECONDS = 360
CPU_PER_RECORD = "CPU µs/record"
# Records a second. Both brokers keep this rate with ease, so that the latency is not a queue's.
PACED_RATE = 5_000
LOADS = [
    Load("Produce 1 KiB", "produce", "large", 1024, 1_000_000, (RATE, CPU)),
    Load("Consume 1 KiB", "consume", "large", 1024, 1_000_000, (RATE, CPU)),
    Load("Produce 100 B", "produce", "small", 100, 2_000_000, (RATE, CPU)),
    Load("500 records/s", "latency", "slow", 100, 2_000, (P50, P99), partitions=1, pace=(500, 0)),
    Load("10 MB/s", "latency", "steady", 1024, 40_000, (P50, P99), pace=(10_000, 5)),
]
PARTS = ["throughput", *disks.LOADS, "three_brokers", "http"]


@dataclass(frozen=True)
class Setup:
    tool: Path
    client: Path
    numbers: Iterator[int] = field(default_factory=itertools.count)


def logged(cluster: Running, values: Round) -> Round:
    print(f"  {cluster.subject.name}:", *(f"{it:.2f}" for it in values.values()), file=sys.stderr)
    return values


def usual_load(setup: Setup, cluster: Running) -> Round:
    best = cluster.mixed(setup.tool, SECONDS)
    values = {
        ("Usual load", "records/s"): best.records_per_second,
        ("Usual load", CPU_PER_RECORD): best.cpu_us_per_record,
    }
    paced = cluster.mixed(setup.tool, SECONDS, PACED_RATE)
    title = f"Usual load, {PACED_RATE:,} records/s"
    if not paced.has_kept_rate:
        print(f"In one round, {cluster.subject.name} did not keep {PACED_RATE:,} records/s.\n")
    return values | {(title, f"end to end {it}, ms"): paced.end_to_end_ms[it] for it in ("p50", "p99")}


def one_round(setup: Setup, cluster: Running) -> Round:
    """Runs every load once. The loads of librdkafka get new topics."""
    # Otherwise a load would pay for the pages that Kafka has left unsynced.
    os.sync()
    values = usual_load(setup, cluster)
    number = next(setup.numbers)
    loads = [dataclasses.replace(it, topic=f"{it.topic}-{number}") for it in LOADS]
    for topic, partitions in {it.topic: it.partitions for it in loads}.items():
        cluster.create_topic(setup.tool, topic, partitions)
    for load in loads:
        os.sync()
        values |= {(load.title, name): it for name, it in measure_load(cluster, setup.client, load).items()}
    values["After these loads", MEMORY] = cluster.resident_mib()
    return logged(cluster, values)


def costs_of_round(setup: Setup, cluster: Running) -> list[float]:
    return [it for (_, name), it in one_round(setup, cluster).items() if name in (CPU, CPU_PER_RECORD)]


def disk_round(setup: Setup, parts: list[str], cluster: Running) -> Round:
    bench = disks.Bench(setup.tool, setup.client, cluster)
    values = {row: value for it in parts for row, value in disks.LOADS[it](bench).items()}
    bench.delete_topics()
    return logged(cluster, values)


def measure(clusters: list[Running], run_round: Callable[[Running], Round]) -> Table:
    table = new_table()
    for number in range(RUNS):
        for cluster in rotated(clusters, number):
            for row, value in run_round(cluster).items():
                table[row][cluster.subject.name].append(value)
    return table


def report(setup: Setup, clusters: list[Running], parts: list[str]) -> None:
    """Prints the tables of these parts, with the ratios of the first cluster to the others."""
    first, *others = (it.subject.name for it in clusters)
    ratios = {f"ratio to {it}": (first, it) for it in others}
    if "throughput" in parts:
        for cluster in clusters:
            if not warm_up(cluster.subject, WARM_UP_SECONDS, partial(costs_of_round, setup, cluster)):
                print(f"{cluster.subject.name} was not steady after {WARM_UP_SECONDS} s of warm-up.\n")
        print_table(["load", "measure"], measure(clusters, partial(one_round, setup)), ratios)
    if of_disks := [it for it in parts if it in disks.LOADS]:
        print_table(["load", "measure"], measure(clusters, partial(disk_round, setup, of_disks)), ratios)


def measure_http(binary: Path, folder: Path) -> Table:
    table = new_table()
    replay = rest.build_replay(folder)
    for number, records in itertools.product(range(RUNS), rest.BATCHES):
        for protocol, column in rotated([("http", "HTTP"), ("kafka", "Kafka's port")], number):
            rate, _ = rest.measure(str(binary), replay, protocol, records, SECONDS)
            table[str(records), "thousand records/s"][column].append(rate / 1000)
    return table


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="the seedlog binary of `cargo build --release`")
    parser.add_argument("--kafka", type=Path, metavar="DIR", help="Kafka's jars; without it, Maven gets them")
    parser.add_argument("--no-kafka", action="store_true", help="leave Kafka out")
    parser.add_argument("--other", type=Path, metavar="BINARY", help="also measure this build")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS, help="measure only these parts")
    arguments = parser.parse_args()
    binary = arguments.binary.resolve()
    run(binary, "--version")
    TARGET.mkdir(exist_ok=True)
    subjects = [Subject("Seedlog", Kind.SEEDLOG, binary)]
    if not arguments.no_kafka:
        subjects.append(Subject("Kafka", Kind.KAFKA, find_kafka(arguments.kafka)))
    if arguments.other is not None:
        subjects.append(Subject("Other", Kind.SEEDLOG, arguments.other.resolve()))
    with tempfile.TemporaryDirectory(prefix="report-", dir=TARGET) as name:
        folder = Path(name)
        setup = Setup(binary, build_client(folder))
        with contextlib.ExitStack() as stack:
            report(setup, [stack.enter_context(started(it, folder, replicas=1)) for it in subjects], arguments.only)
        if "three_brokers" in arguments.only:
            with started(subjects[0], folder) as three:
                report(setup, [three], ["throughput"])
        if "http" in arguments.only:
            http = measure_http(binary, folder)
            print_table(["records in a request", "measure"], http, {"ratio": ("HTTP", "Kafka's port")})


if __name__ == "__main__":
    main()
