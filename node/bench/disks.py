"""The loads of report.py that show how a broker shares its disk: among readers, and with its background work."""

import contextlib
import itertools
import os
import re
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

from subjects import Running, run

# One round's value, by load and measure.
Round = dict[tuple[str, str], float]

PARTITIONS = 6
KIB = 1024
# The steady producer: records of 8 KiB a second, with linger.ms=0.
STEADY_SIZE, STEADY_RATE = 8 * KIB, 1_000
# The client's consumer connects for so long before its producer begins.
CONNECT_SECONDS = 2
LAG_SECONDS = 30
SLOW_SECONDS = 0.05
BUCKET = re.compile(r'request_duration_seconds_bucket\{le="([^"]+)",api="Produce"\} (\d+)')
NUMBERS = itertools.count()


@dataclass
class Bench:
    """One round on one broker. Its topics are new, and `delete_topics` frees their space."""

    tool: Path
    client: Path
    broker: Running
    topics: dict[str, int] = field(default_factory=dict)

    def topic(self, *words: str) -> None:
        run(self.tool, "topic", *words, "-b", self.broker.addresses)

    def create(self, *options: str, partitions: int = PARTITIONS) -> str:
        name = f"disk-{next(NUMBERS)}"
        self.topic("create", name, f"--partitions={partitions}", *options)
        self.topics[name] = partitions
        return name

    def delete(self, name: str) -> None:
        self.topic("rm", name, "--yes")
        del self.topics[name]

    def delete_topics(self) -> None:
        for name in list(self.topics):
            self.delete(name)

    def command(self, mode: str, topic: str, *numbers: int) -> list[str]:
        return [str(it) for it in (self.client, mode, self.broker.addresses, topic, self.topics[topic], *numbers)]

    def steady_p99(self, topic: str, seconds: int, beside: Callable[[], object] = lambda: None) -> float:
        """The steady producer's ack p99 in ms. `beside` is called when it has run for a second."""
        os.sync()
        with running(self.command("latency", topic, STEADY_SIZE, STEADY_RATE * seconds, STEADY_RATE, 0)) as producer:
            time.sleep(CONNECT_SECONDS + 1)
            beside()
            return float(producer.communicate()[0].split()[1])

    def produce_durations(self) -> dict[float, int]:
        """The broker's cumulative histogram of Produce requests. Kafka has none."""
        if self.broker.metrics_port is None:
            return {}
        with urllib.request.urlopen(f"http://127.0.0.1:{self.broker.metrics_port}/metrics") as response:
            return {float(bound): int(count) for bound, count in BUCKET.findall(response.read().decode())}

    def drop_cached_segments(self) -> None:
        os.sync()
        for path in self.broker.folder.rglob("*.log"):
            with contextlib.suppress(FileNotFoundError), path.open() as file:
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


@contextlib.contextmanager
def running(command: list[str]) -> Iterator[subprocess.Popen[str]]:
    """Runs a client in the background. The block's end waits for its success."""
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
            # The block's end would close the pipe before the client has printed its result.
            process.wait()
        except BaseException:
            process.kill()
            raise
    if process.returncode != 0:
        raise SystemExit(f"{' '.join(command)} failed")


def four_consumers(bench: Bench) -> Round:
    topic, records = bench.create(), 400_000
    run(*bench.command("produce", topic, KIB, records))
    before = bench.broker.bytes_read()
    for _ in range(4):
        run(*bench.command("consume", topic, KIB, records))
    return {("Four consumers of 410 MB", "disk reads, MB"): (bench.broker.bytes_read() - before) / 1e6}


def groups_behind(bench: Bench) -> Round:
    topic, rate, groups = bench.create(), 40_000_000 // KIB, 3
    records = rate * LAG_SECONDS
    before = bench.broker.bytes_read()
    with contextlib.ExitStack() as clients:
        clients.enter_context(running(bench.command("produce", topic, KIB, 2 * records, rate)))
        time.sleep(LAG_SECONDS)
        for _ in range(groups):
            clients.enter_context(running(bench.command("consume", topic, KIB, records, rate)))
    share = (bench.broker.bytes_read() - before) / (groups * records * KIB)
    return {(f"Three groups {LAG_SECONDS} s behind 40 MB/s", "disk reads, % of consumed"): 100 * share}


def quantile(buckets: dict[float, int], share: float) -> float:
    """Interpolates within a bucket of a cumulative histogram, as Prometheus does."""
    rank = share * max(buckets.values())
    pairs = itertools.pairwise([(0.0, 0), *sorted(buckets.items())])
    (low, below), (high, within) = next(it for it in pairs if it[1][1] >= rank)
    return low + (high - low) * (rank - below) / (within - below)


def many_partitions(bench: Bench) -> Round:
    values = {}
    for partitions in PARTITIONS, 600:
        topic, title = bench.create(partitions=partitions), f"8 MB/s to {partitions} partitions"
        before = bench.produce_durations()
        values[title, "ack p99, ms"] = bench.steady_p99(topic, 30)
        buckets = {bound: count - before.get(bound, 0) for bound, count in bench.produce_durations().items()}
        if bench.broker.metrics_port is not None:
            values[title, "broker's p99, ms"] = 1000 * quantile(buckets, 0.99)
            values[title, "over 50 ms, in 10,000"] = 10_000 * (1 - buckets[SLOW_SECONDS] / max(buckets.values()))
    return values


def background_work(bench: Bench) -> Round:
    steady, large, keyed = bench.create(), bench.create(), bench.create("--config=segment.bytes=33554432")
    records, seconds = 5_000_000_000 // STEADY_SIZE, 10
    run(*bench.command("produce", large, STEADY_SIZE, records))
    run(*bench.command("keyed", keyed, STEADY_SIZE, records // 5))
    bench.drop_cached_segments()
    # The replay's client must not take the cores from the producer's.
    replay = ["nice", "-19", *bench.command("consume", large, STEADY_SIZE, records)]
    work: dict[str, Callable[[], object]] = {
        "alone": lambda: None,
        "beside a replay of 5 GB": lambda: run(*replay),
        "beside a compaction of 1 GB": lambda: bench.topic("alter", keyed, "--config=cleanup.policy=compact"),
        "beside the deletion of 5 GB": lambda: bench.delete(large),
    }
    return {(f"8 MB/s {name}", "ack p99, ms"): bench.steady_p99(steady, seconds, it) for name, it in work.items()}


LOADS = {it.__name__: it for it in (four_consumers, groups_behind, many_partitions, background_work)}
