"""Measures every figure of docs/benchmarks.md in one run, and prints its tables.

It needs what compare.py and rest.py need, and about 25 GB under target/: a deletion would stall the syncs of a later
load. Each round's values go to stderr.
"""

import argparse
import dataclasses
import itertools
import os
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import rest
from checkout import TARGET
from compare import CPU, MEMORY, P50, P99, RATE, Load, measure_load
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

# One round's value, by load and measure.
Round = dict[tuple[str, str], float]


@dataclass(frozen=True)
class Setup:
    tool: Path
    client: Path
    numbers: Iterator[int] = field(default_factory=itertools.count)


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
    print(f"  {cluster.subject.name}:", *(f"{it:.2f}" for it in values.values()), file=sys.stderr)
    return values


def costs_of_round(setup: Setup, cluster: Running) -> list[float]:
    return [it for (_, name), it in one_round(setup, cluster).items() if name in (CPU, CPU_PER_RECORD)]


def measure(setup: Setup, clusters: list[Running]) -> Table:
    for cluster in clusters:
        if not warm_up(cluster.subject, WARM_UP_SECONDS, partial(costs_of_round, setup, cluster)):
            print(f"{cluster.subject.name} was not steady after {WARM_UP_SECONDS} s of warm-up.\n")
    table = new_table()
    for number in range(RUNS):
        for cluster in rotated(clusters, number):
            for row, value in one_round(setup, cluster).items():
                table[row][cluster.subject.name].append(value)
    return table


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
    arguments = parser.parse_args()
    binary = arguments.binary.resolve()
    run(binary, "--version")
    TARGET.mkdir(exist_ok=True)
    seedlog = Subject("Seedlog", Kind.SEEDLOG, binary)
    kafka = Subject("Kafka", Kind.KAFKA, find_kafka(arguments.kafka))
    with tempfile.TemporaryDirectory(prefix="report-", dir=TARGET) as name:
        folder = Path(name)
        setup = Setup(binary, build_client(folder))
        with started(seedlog, folder, replicas=1) as ours, started(kafka, folder, replicas=1) as theirs:
            print_table(["load", "measure"], measure(setup, [ours, theirs]), {"ratio": ("Seedlog", "Kafka")})
        with started(seedlog, folder) as three:
            print_table(["load", "measure"], measure(setup, [three]), {})
        http = measure_http(binary, folder)
        print_table(["records in a request", "measure"], http, {"ratio": ("HTTP", "Kafka's port")})


if __name__ == "__main__":
    main()
