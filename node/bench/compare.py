"""Runs Seedlog and Apache Kafka in turn under the same librdkafka client, and prints a table.

Needs a C compiler and librdkafka's headers. Kafka needs Java 25, and Maven unless --kafka names its jars.
Both brokers keep their data in a temporary directory under target/, so they use the disk of this checkout.
"""

import argparse
import statistics
import sys
from collections import defaultdict
from dataclasses import dataclass
from pathlib import Path

from checkout import TARGET
from subjects import Kind, Running, Subject, build_client, find_kafka, run, started
from table import figure

RATE, CPU, MEMORY, P50, P99 = "MB/s", "CPU s/GB", "memory, MiB", "ack p50, ms", "ack p99, ms"


@dataclass(frozen=True)
class Load:
    """One run of the client, and the measures of it that the table shows."""

    title: str
    mode: str
    topic: str
    size: int
    records: int
    measures: tuple[str, ...]
    partitions: int = 6
    # For the mode "latency": records a second, and linger.ms.
    pace: tuple[int, ...] = ()


LOADS = [
    # The first load warms up the JVM.
    Load("Warm-up", "produce", "warm-up", 1024, 700_000, ()),
    Load("Produce 1 KiB", "produce", "large", 1024, 1_500_000, (RATE, CPU, MEMORY)),
    Load("Produce 100 B", "produce", "small", 100, 5_000_000, (RATE, CPU)),
    Load("Consume 1 KiB", "consume", "large", 1024, 1_200_000, (RATE, CPU)),
    Load("Consume 1 KiB again", "consume", "large", 1024, 1_200_000, (RATE, CPU)),
    Load("Consume 100 B", "consume", "small", 100, 4_000_000, (RATE, MEMORY)),
    Load("500 records/s", "latency", "slow", 100, 4_000, (P50, P99), partitions=1, pace=(500, 0)),
    Load("10 MB/s", "latency", "steady", 1024, 120_000, (P50, P99), pace=(10_000, 5)),
]

# Each run's value, by load and measure.
Results = dict[tuple[str, str], list[float]]


def measure_load(running: Running, client: Path, load: Load, divisor: int = 1) -> dict[str, float]:
    records, cpu_before = load.records // divisor, running.cpu_seconds()
    output = run(client, load.mode, running.addresses, load.topic, load.partitions, load.size, records, *load.pace)
    numbers, gigabytes = [float(word) for word in output.split()], records * load.size / 1e9
    values = {CPU: (running.cpu_seconds() - cpu_before) / gigabytes, MEMORY: running.resident_mib()}
    if load.mode == "latency":
        values[P50], values[P99] = numbers
    else:
        values[RATE] = 1000 * gigabytes / numbers[0]
    return {name: values[name] for name in load.measures}


def measure(broker: Subject, tool: Path, client: Path, divisor: int, results: Results) -> None:
    """Puts every load on a fresh broker, with its records divided by `divisor`, and adds the values to `results`."""
    with started(broker, TARGET, replicas=1) as running:
        for topic, partitions in {load.topic: load.partitions for load in LOADS}.items():
            running.create_topic(tool, topic, partitions)
        for load in LOADS:
            for name, value in measure_load(running, client, load, divisor).items():
                results[load.title, name].append(value)


def print_table(first: str, second: str, results: dict[str, Results]) -> None:
    print(f"| load | measure | {first} | {second} | ratio | {first}'s range | {second}'s range |")
    print("|---|---|---|---|---|---|---|")
    for row in results[first]:
        both = results[first][row], results[second][row]
        ours, theirs = (statistics.median(values) for values in both)
        ratio = f"{ours / theirs:.2f}" if theirs else ""
        ranges = [f"{figure(min(values))} to {figure(max(values))}" for values in both]
        print("|", " | ".join([*row, figure(ours), figure(theirs), ratio, *ranges]), "|")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("broker", type=Path, help="the seedlog binary")
    rival = parser.add_mutually_exclusive_group()
    rival.add_argument("--kafka", type=Path, metavar="DIR", help="a Kafka 4 installation, or the directory of its jars")
    rival.add_argument("--other", type=Path, metavar="BINARY", help="compare with another build instead of Kafka")
    parser.add_argument("--runs", type=int, default=3, help="runs of each broker; the table has medians (default: 3)")
    parser.add_argument("--quick", action="store_true", help="one run with a twentieth of the load, to test the setup")
    arguments = parser.parse_args()
    if arguments.runs < 1:
        parser.error("--runs must be at least 1")
    runs, divisor = (1, 20) if arguments.quick else (arguments.runs, 1)

    binary = arguments.broker.resolve()
    run(binary, "--version")
    TARGET.mkdir(exist_ok=True)
    client = build_client(TARGET)
    if arguments.other is None:
        second = Subject("Kafka", Kind.KAFKA, find_kafka(arguments.kafka))
    else:
        second = Subject("Other", Kind.SEEDLOG, arguments.other.resolve())
    brokers = [Subject("Seedlog", Kind.SEEDLOG, binary), second]

    results: dict[str, Results] = {broker.name: defaultdict(list) for broker in brokers}
    for number in range(runs):
        # The order alternates, so that a host that speeds up or slows down favours neither.
        for broker in brokers if number % 2 == 0 else brokers[::-1]:
            print(f"Run {number + 1} of {runs}: {broker.name}", file=sys.stderr)
            tool = binary if broker.kind is Kind.KAFKA else broker.path
            measure(broker, tool, client, divisor, results[broker.name])
    print_table("Seedlog", second.name, results)


if __name__ == "__main__":
    main()
