"""Measures tiered storage: reads of the archive, a producer beside uploads, a new replica, and a start.

It needs librdkafka's headers, and SeaweedFS as the stage `tiering` installs it. Each topic has one partition unless a
load says otherwise. Every read begins with an empty cache in the broker.
"""

import argparse
import json
import os
import shutil
import signal
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from checkout import TARGET
from harness.broker import Broker, dev
from harness.cluster import NODES, Cluster
from harness.process import LIMIT_SECONDS, resident_bytes, wait_until
from harness.seaweedfs import s3_flags, seaweedfs
from harness.tiers import tiers, wait_until_archived
from slow_proxy import SlowProxy
from subjects import build_client, run
from table import new_table, print_table, rotated

RUNS, GIB = 3, 1 << 30
TIERED = ["-c", "remote.storage.enable=true"]


def fill(broker: Broker, topic: str, total: int, *options: str) -> None:
    broker.seedlog("bench", "produce", topic, f"--total={total}B", *options, limit=3 * LIMIT_SECONDS)


def archive(broker: Broker, topic: str, total: int, *options: str) -> None:
    """Creates a topic whose records are only in the store."""
    broker.seedlog("topic", "create", topic, *TIERED)
    fill(broker, topic, total, *options)
    broker.seedlog("topic", "alter", topic, "-c", "local.retention.ms=1")
    wait_until_archived(broker.binary, broker.addr, topic)


def restart(broker: Broker) -> float:
    """Returns the milliseconds until the broker is ready."""
    broker.stop(signal.SIGTERM)
    began = time.monotonic()
    broker.start()
    while not broker.is_ready():
        time.sleep(0.001)
    return (time.monotonic() - began) * 1000


def cold_rate(broker: Broker, topic: str) -> float:
    restart(broker)
    os.sync()
    for path in filter(Path.is_file, broker.data.rglob("*")):
        with path.open() as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return float(json.loads(broker.seedlog("bench", "consume", topic, "--format=json"))["mb_per_second"])


def read_folder(binary: Path, folder: Path) -> None:
    table = new_table()
    with dev(binary, folder) as broker:
        archive(broker, "folder", GIB)
        fill(broker, "local", GIB, "--partitions=1")
        for number in range(RUNS):
            for topic in rotated(["folder", "local"], number):
                table["MB/s",][topic].append(cold_rate(broker, topic))
    print_table(["a cold read of 1 GiB"], table, {"ratio": ("folder", "local")})


def read_bucket(binary: Path, folder: Path) -> None:
    table = new_table()
    with seaweedfs(folder) as (_, endpoint):
        proxy = SlowProxy(int(endpoint.rpartition(":")[2]))
        with dev(binary, folder / "broker", *s3_flags(proxy.endpoint)) as broker:
            archive(broker, "t", GIB)
            print(f"\nThe requests that upload 1 GiB: {dict(proxy.requests)}")
            for number in range(RUNS):
                for delay in rotated([30, 0], number):
                    proxy.delay_seconds = delay / 1000
                    proxy.requests.clear()
                    table["MB/s",][f"{delay} ms"].append(cold_rate(broker, "t"))
                    table["Gets",][f"{delay} ms"].append(proxy.requests["GET"])
    print_table(["a read of 1 GiB from SeaweedFS"], table, {"ratio": ("30 ms", "0 ms")})


def produce(binary: Path, folder: Path) -> None:
    table, client = new_table(), build_client(folder)
    with seaweedfs(folder) as (store, endpoint), dev(binary, folder / "broker", *s3_flags(endpoint)) as broker:
        for number in range(RUNS):
            for kind in rotated(["untiered", "running", "paused"], number):
                broker.seedlog("topic", "create", kind, "--partitions=3", *([] if kind == "untiered" else TIERED))
                os.sync()
                store.process.send_signal(signal.SIGSTOP if kind == "paused" else signal.SIGCONT)
                p50, p99 = run(client, "latency", broker.addr, kind, 3, 1024, 250_000, 10_000, 5).split()
                store.process.send_signal(signal.SIGCONT)
                table["ack p50, ms",][kind].append(float(p50))
                table["ack p99, ms",][kind].append(float(p99))
                broker.seedlog("topic", "rm", kind, "--yes")
    ratios = {f"ratio of {it}": (it, "untiered") for it in ("running", "paused")}
    print_table(["10 MB/s to 3 partitions"], table, ratios)


def seconds_to_replace(cluster: Cluster, is_tiered: bool) -> float:
    first, last, size = cluster.brokers[NODES[0]], cluster.brokers[NODES[-1]], 2 * GIB
    cluster.create("t", 1)
    configs = [*TIERED, "-c", f"local.retention.bytes={size // 10}"] if is_tiered else []
    cluster.seedlog("topic", "alter", "t", "-c", "segment.bytes=16MiB", *configs)
    fill(first, "t", size)
    if is_tiered:
        wait_until("local retention", lambda: any(it["local_bytes"] < size // 9
                                                  for it in tiers(cluster.binary, first.addr, "t")), LIMIT_SECONDS)
    last.stop(signal.SIGTERM)
    shutil.rmtree(last.data)
    os.sync()
    began = time.monotonic()
    last.start()
    wait_until("a full ISR", lambda: any(len(it.isr) == len(NODES) for it in first.partitions("t")), LIMIT_SECONDS)
    return time.monotonic() - began


def replace(binary: Path, folder: Path) -> None:
    table = new_table()
    for number in range(RUNS):
        for kind in rotated(["tiered", "untiered"], number):
            with tempfile.TemporaryDirectory(dir=folder) as store, tempfile.TemporaryDirectory(dir=folder) as name:
                with Cluster(binary, Path(name), [f"--remote-store={store}"], is_bare=True) as cluster:
                    table["seconds",][kind].append(seconds_to_replace(cluster, kind == "tiered"))
    print_table(["a wiped replica of 2 GiB rejoins the ISR"], table, {"ratio": ("tiered", "untiered")})


def keep_objects(broker: Broker, count: int) -> None:
    """Writes 10,000 objects, and keeps the last ones. A start reads the journal, so it depends on the writes."""
    broker.seedlog("topic", "create", "t", "--partitions=4", *TIERED, "-c", "local.retention.ms=1",
                   "-c", "local.retention.bytes=1")
    fill(broker, "t", 10_000 << 12, "--batch-size=4KiB")
    wait_until_archived(broker.binary, broker.addr, "t")

    def sizes() -> list[int]:
        return [it["archived_bytes"] for it in tiers(broker.binary, broker.addr, "t")]

    kept = max(sizes()) * count // 10_000
    broker.seedlog("topic", "alter", "t", "-c", f"retention.bytes={kept}")
    wait_until("retention", lambda: max(sizes()) < 1.2 * kept, LIMIT_SECONDS)


def start(binary: Path, folder: Path) -> None:
    table, objects = new_table(), "--config=remote.object.bytes=4KiB"
    with dev(binary, folder / "large", objects) as large, dev(binary, folder / "small", objects) as small:
        brokers = [(10_000, large), (1_000, small)]
        for count, broker in brokers:
            keep_objects(broker, count)
        for number in range(RUNS):
            for count, broker in rotated(brokers, number):
                table["start, ms",][f"{count} objects"].append(restart(broker))
                broker.seedlog("consume", "t", "-n", "1", "--format=json")
                table["memory, MiB",][f"{count} objects"].append(resident_bytes(broker.process.pid) / 2**20)
    print_table(["a start, and one read"], table, {"ratio": ("10000 objects", "1000 objects")})


LOADS: list[Callable[[Path, Path], None]] = [read_folder, read_bucket, produce, replace, start]


def main() -> None:
    loads = {it.__name__: it for it in LOADS}
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="the seedlog binary of `cargo build --release`")
    parser.add_argument("--only", choices=loads, action="append", help="run only this load")
    arguments = parser.parse_args()
    for name in arguments.only or loads:
        with tempfile.TemporaryDirectory(dir=TARGET) as folder:
            loads[name](arguments.binary.resolve(), Path(folder))


if __name__ == "__main__":
    main()
