"""Measures small replicated commits on three processes of Seedlog, of the bound and of Kafka, and prints tables.

Every load has replication factor 3, acks=all and records of 200 bytes. The parts are:

  commit  single records from one idempotent librdkafka producer to 6 partitions, at 200 and 1,000 records a second
  curve   the same producer at rising rates, until the subject falls behind
  mixed   `seedlog bench mixed` as fast as possible, and then at half of that rate; the bound cannot serve it
  slow    the same as mixed, while every sync takes at least 2 ms

Each run starts each subject once, for all parts. The first build of Seedlog creates the topics and makes the mixed
load. The script needs what compare.py needs, and keeps the data under target/. Flushes are counted for the whole disk,
so nothing else should write to it. Each value goes to stderr when it is measured.
"""

import argparse
import contextlib
import math
import os
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

import plot
from checkout import TARGET
from compare import P50, P99, figure
from security import Table, new_table, rotated
from subjects import Kind, Running, SlowSync, Subject, build_client, find_kafka, run, started, warm_up

PARTS = ("commit", "curve", "mixed", "slow")
TOPIC, PARTITIONS, RECORD_BYTES = "commit", 6, 200
COMMIT_RATES = (200, 1_000)
CURVE_RATES = (200, 1_000, 5_000, 20_000, 50_000, 100_000, 200_000, 500_000, 1_000_000, 2_000_000)
# A subject has fallen behind if a load takes this many times as long as planned.
BEHIND = 1.1
# Falling behind ends the curve only from this rate on. Below it the cause may be one stall, and going on is cheap.
ENDS_CURVE_FROM = 20_000
SLOW_SYNC_MS = 2
# High enough that the JVM soon compiles the path of a request.
WARM_UP_RATE = 2_000
CPU = "CPU per record, µs"

Values = dict[str, float]


@dataclass(frozen=True)
class Setup:
    tool: Path
    client: Path
    slow_sync: SlowSync
    parts: list[str]
    rates: list[int]
    seconds: float
    warm_up_seconds: float
    tables: dict[str, Table] = field(default_factory=lambda: {part: new_table() for part in PARTS})
    # Printed below the tables.
    notes: list[str] = field(default_factory=list)

    def record(self, part: str, load: str, subject: Subject, values: Values) -> None:
        report(subject, f"{part}, {load}", values)
        for measure, value in values.items():
            self.tables[part][load, measure][subject.name].append(value)

    def note(self, text: str) -> None:
        print(text, file=sys.stderr)
        self.notes.append(text)


def report(subject: Subject, load: str, values: Values) -> None:
    listed = "; ".join(f"{measure} {value:.3f}" for measure, value in values.items())
    print(f"  {subject.name}, {load}: {listed}", file=sys.stderr)


@dataclass(frozen=True)
class Producer:
    """The mode commit of compare.c, which stays connected between loads."""

    process: subprocess.Popen[str]
    cluster: Running

    def send(self, records: int, rate: int) -> list[float]:
        """Returns p50 and p99 of the acks in ms, and the seconds that the load took."""
        assert self.process.stdin and self.process.stdout
        with contextlib.suppress(BrokenPipeError):
            os.write(self.process.stdin.fileno(), f"{records} {rate}\n".encode())
        numbers = [float(word) for word in self.process.stdout.readline().split()]
        return numbers or sys.exit(f"the producer failed at {rate} records a second")

    def costs(self, rate: int, seconds: float) -> Values:
        records, cluster = math.ceil(rate * seconds), self.cluster
        switches, flushes, cpu = cluster.switches(), cluster.flushes(), cluster.cpu_seconds()
        p50, p99, _ = self.send(records, rate)
        cpu, flushes, after = cluster.cpu_seconds() - cpu, cluster.flushes() - flushes, cluster.switches()
        if ended := len(switches.keys() - after.keys()):
            print(f"  {ended} threads ended during the next load, so their switches are missing", file=sys.stderr)
        return {
            P50: p50,
            P99: p99,
            "thread switches per record": sum(count - switches.get(it, 0) for it, count in after.items()) / records,
            CPU: cpu * 1e6 / records,
            "flushes per record": flushes / records,
        }


@contextlib.contextmanager
def connected(setup: Setup, cluster: Running) -> Iterator[Producer]:
    command = [str(it) for it in (setup.client, "commit", cluster.addresses, TOPIC, PARTITIONS, RECORD_BYTES)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        try:
            producer = Producer(process, cluster)
            # These records wait for the producer's id and for the connection to each leader.
            producer.send(PARTITIONS, WARM_UP_RATE)
            yield producer
        finally:
            process.kill()


def warm_up_for(setup: Setup, subject: Subject, load: str, costs_of_round: Callable[[], list[float]]) -> None:
    if not warm_up(subject, setup.warm_up_seconds, costs_of_round):
        setup.note(f"In one run, {subject.name} was not steady under {load} after its warm-up.")


def measure_curve(setup: Setup, producer: Producer) -> None:
    """A rate at which the subject has fallen behind counts as an infinite latency, and so does a skipped rate."""
    seconds, goes_on = setup.seconds / 2, True
    for rate in CURVE_RATES:
        values = {P50: math.inf, P99: math.inf}
        if goes_on:
            records = math.ceil(rate * seconds)
            p50, p99, took = producer.send(records, rate)
            if took <= BEHIND * records / rate:
                values = {P50: p50, P99: p99}
            else:
                goes_on = rate < ENDS_CURVE_FROM
        setup.record("curve", f"{rate:,} records/s", producer.cluster.subject, values)


def measure_single_records(setup: Setup, cluster: Running) -> None:
    with connected(setup, cluster) as producer:
        seconds = setup.seconds if cluster.subject.kind is Kind.KAFKA else min(setup.seconds, 0.5)

        def costs_of_round() -> list[float]:
            costs = producer.costs(WARM_UP_RATE, seconds)
            return [costs[P50], costs[CPU]]

        warm_up_for(setup, cluster.subject, "single records", costs_of_round)
        for rate in setup.rates if "commit" in setup.parts else ():
            setup.record("commit", f"{rate:,} records/s", cluster.subject, producer.costs(rate, setup.seconds))
        if "curve" in setup.parts:
            measure_curve(setup, producer)


def measure_mixed(setup: Setup, cluster: Running, part: str) -> None:
    best = cluster.mixed(setup.tool, setup.seconds)
    values = {"records/s": best.records_per_second, CPU: best.cpu_us_per_record}
    setup.record(part, "full speed", cluster.subject, values | {"memory of all three, MiB": cluster.resident_mib()})
    paced = cluster.mixed(setup.tool, setup.seconds, math.ceil(best.records_per_second / 2))
    if not paced.has_kept_rate:
        setup.note(f"In one run of the part {part}, {cluster.subject.name} did not keep half of its best rate.")
    latencies = {f"end-to-end {it}, ms": paced.end_to_end_ms[it] for it in ("p50", "p99")}
    setup.record(part, "half of that rate", cluster.subject, latencies)


def check_syncs_are_slow(setup: Setup, cluster: Running) -> None:
    """Exits if Seedlog's commits avoid slow_sync.c, which would make its figures too good."""
    with connected(setup, cluster) as producer:
        records, before = 20, setup.slow_sync.count()
        p50, _, _ = producer.send(records, 40)
        syncs = setup.slow_sync.count() - before
    if syncs < records or p50 < SLOW_SYNC_MS:
        sys.exit(f"slow_sync.c misses this build's syncs: {records} commits made {syncs}, with a p50 of {p50:.2f} ms")


def measure(setup: Setup, subject: Subject, folder: Path) -> None:
    has_single = "commit" in setup.parts or "curve" in setup.parts
    mixed_parts = [part for part in ("mixed", "slow") if part in setup.parts and subject.kind is not Kind.BOUND]
    if not has_single and not mixed_parts:
        return
    setup.slow_sync.set(0)
    # Otherwise this subject would pay for the deletion of the last one's data.
    os.sync()
    with started(subject, folder, setup.slow_sync.prefix if "slow" in mixed_parts else []) as cluster:
        cluster.create_topic(setup.tool, TOPIC, PARTITIONS)
        # Single records come first, so that the 1,000 partitions of the mixed load do not weigh on them.
        if has_single:
            measure_single_records(setup, cluster)
        if mixed_parts:
            one_round = partial(cluster.mixed, setup.tool, setup.seconds)
            warm_up_for(setup, subject, "the mixed load", lambda: [one_round().cpu_us_per_record])
        for part in mixed_parts:
            if part == "slow":
                setup.slow_sync.set(SLOW_SYNC_MS)
                # Kafka does not sync before it acknowledges.
                if subject.kind is Kind.SEEDLOG:
                    check_syncs_are_slow(setup, cluster)
            measure_mixed(setup, cluster, part)


def cell(values: list[float]) -> str:
    numbers = statistics.median(values), min(values), max(values)
    median, low, high = (figure(it) if it < math.inf else "behind" for it in numbers)
    return median if low == high else f"{median} ({low} to {high})"


def ratio(value: float) -> str:
    return f"{value:.2f}" if value >= 0.1 else f"{value:.3f}"


def print_table(part: str, table: Table, subjects: list[Subject]) -> None:
    """Prints medians with their ranges, and the ratio of the first subject's median to each other one."""
    names = [it.name for it in subjects if any(it.name in row for row in table.values())]
    headings = [f"{part}: load", "measure", *names, *(f"{names[0]} / {name}" for name in names[1:])]
    print("\n|", " | ".join(headings), "|\n" + "|---" * len(headings) + "|")
    for row, values in table.items():
        ours, *others = medians = [statistics.median(values.get(name, [math.inf])) for name in names]
        if min(medians) < math.inf:
            cells = [cell(values[name]) if name in values else "" for name in names]
            ratios = [ratio(ours / it) if ours < math.inf and 0 < it < math.inf else "" for it in others]
            print("|", " | ".join([*row, *cells, *ratios]), "|")


def write_plot(path: Path, table: Table, subjects: list[Subject]) -> None:
    def curve(name: str, measure: str) -> list[tuple[float, float]]:
        runs = {rate: table.get((f"{rate:,} records/s", measure), {}).get(name, [math.inf]) for rate in CURVE_RATES}
        return [(rate, median) for rate, values in runs.items() if (median := statistics.median(values)) < math.inf]

    panels = {measure: {it.name: curve(it.name, measure) for it in subjects} for measure in (P50, P99)}
    if any(panels[P50].values()):
        path.write_text(plot.draw(panels))
    else:
        print(f"{path} is not written: no subject kept up with any rate", file=sys.stderr)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("builds", nargs="+", metavar="[NAME=]BINARY", help="builds of Seedlog; the ratios are the first one's")
    add("--bound", type=Path, metavar="BINARY", help="also measure this build of node/examples/bound")
    add("--kafka", nargs="?", const="", metavar="DIR", help="also measure Kafka; without DIR, Maven gets its jars")
    add("--parts", nargs="+", choices=PARTS, help="the parts to measure (default: all)")
    add("--rates", nargs="+", type=int, metavar="RATE", help="the rates of the part commit (default: 200 1000)")
    add("--plot", type=Path, metavar="SVG", help="draw the part curve into this file")
    add("--runs", type=int, help="runs of each subject; the tables have medians (default: 3)")
    add("--seconds", type=float, help="the length of a load; a point of the curve takes half (default: 5)")
    add("--warm-up", type=float, default=60, metavar="SECONDS", help="the limit of each warm-up of Kafka (default: 60)")
    add("--quick", action="store_true", help="change the defaults to one run of 3 s of the part commit at 200")
    quick = {"parts": ["commit"], "rates": [COMMIT_RATES[0]], "runs": 1, "seconds": 3}
    full = {"parts": list(PARTS), "rates": list(COMMIT_RATES), "runs": 3, "seconds": 5}
    parser.set_defaults(**(quick if parser.parse_args().quick else full))
    arguments = parser.parse_args()
    if not all(0 < it < math.inf for it in (arguments.runs, arguments.seconds, *arguments.rates)):
        parser.error("--runs, --seconds and --rates must be above 0")
    if arguments.plot and not ("curve" in arguments.parts and arguments.plot.parent.is_dir()):
        parser.error("--plot needs the part curve, and a file in a directory that exists")
    return arguments


def find_subjects(arguments: argparse.Namespace) -> list[Subject]:
    subjects: list[Subject] = []
    for build in arguments.builds:
        name, _, binary = build.rpartition("=")
        run(Path(binary).resolve(), "--version")
        subjects.append(Subject(name or (binary if subjects else "Seedlog"), Kind.SEEDLOG, Path(binary).resolve()))
    if "mixed" in arguments.parts or "slow" in arguments.parts:
        run(subjects[0].path, "bench", "mixed", "--help")
    if arguments.bound:
        run(arguments.bound.resolve(), "--version")
        subjects.append(Subject("bound", Kind.BOUND, arguments.bound.resolve()))
    if arguments.kafka is not None:
        subjects.append(Subject("Kafka", Kind.KAFKA, find_kafka(Path(arguments.kafka) if arguments.kafka else None)))
    if len({it.name for it in subjects}) < len(subjects):
        sys.exit("two subjects have the same name; give each build its own with NAME=BINARY")
    return subjects


def main() -> None:
    arguments = parse_arguments()
    TARGET.mkdir(exist_ok=True)
    subjects, has_failed = find_subjects(arguments), False
    with tempfile.TemporaryDirectory(prefix="commit-", dir=TARGET) as name:
        folder = Path(name)
        loads = arguments.parts, arguments.rates, arguments.seconds, arguments.warm_up
        setup = Setup(subjects[0].path, build_client(folder), SlowSync(folder), *loads)
        try:
            for number in range(arguments.runs):
                for subject in rotated(subjects, number):
                    print(f"Run {number + 1} of {arguments.runs}: {subject.name}", file=sys.stderr)
                    try:
                        measure(setup, subject, folder)
                    except (SystemExit, AssertionError, TimeoutError) as failure:
                        # The other subjects' runs are still worth having.
                        setup.note(f"Run {number + 1} of {subject.name} is incomplete: {failure}")
                        has_failed = True
        finally:
            for part, table in setup.tables.items():
                if table:
                    print_table(part, table, subjects)
            print("".join(f"\n{note}\n" for note in setup.notes), end="")
            if arguments.plot:
                write_plot(arguments.plot, setup.tables["curve"], subjects)
    sys.exit(has_failed)


if __name__ == "__main__":
    main()
