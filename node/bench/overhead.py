"""Compares the CPU time per GB of two broker binaries, while /metrics is scraped every second.

overhead.py BEFORE AFTER [--runs N] [--records N]      needs librdkafka-dev and a C compiler

Each run gives both binaries the same two loads at the same time, so that they meet the same noise. Nothing is asserted.
"""

import argparse
import os
import statistics
import subprocess
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from checkout import HERE
from harness.broker import dev
from harness.process import cpu_seconds, free_port, get, repeating

GB = 1_000_000_000
RECORD_BYTES = 1024


def measure(binary: str, tool: str, records: int, requests: int, both: threading.Barrier) -> dict[str, float]:
    """The broker's CPU seconds per GB, for each load."""
    port = free_port()

    def scrape() -> None:
        assert get(f"http://127.0.0.1:{port}/metrics", 30), "the metrics are empty"

    def run(*words: object) -> None:
        both.wait(600)
        subprocess.run(list(map(str, words)), stdout=subprocess.DEVNULL, check=True)

    with tempfile.TemporaryDirectory() as folder, dev(binary, Path(folder), f"--metrics-port={port}") as broker:
        address, pid = broker.addr, broker.process.pid
        with repeating(scrape, 1):
            run(binary, "topic", "create", "six", "-p", 6, "-b", address)
            began = cpu_seconds(pid)
            run(tool, address, "six", "throughput", records, RECORD_BYTES)
            run(binary, "consume", "six", "--until-end", "-g", "reader", "-b", address)
            between = cpu_seconds(pid)
            run(tool, address, "six", "latency", requests, RECORD_BYTES)
            return {"batches, written and read": (between - began) / (records * RECORD_BYTES / GB),
                    "one record per request": (cpu_seconds(pid) - between) / (requests * RECORD_BYTES / GB)}


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("before", type=os.path.abspath)
    parser.add_argument("after", type=os.path.abspath)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--records", type=int, default=4_000_000, help="records of 1 KiB in batches")
    parser.add_argument("--requests", type=int, default=20_000, help="records of 1 KiB, one in flight")
    args = parser.parse_args()
    runs: dict[str, list[dict[str, float]]] = {"before": [], "after": []}
    with tempfile.TemporaryDirectory() as folder:
        tool = os.path.join(folder, "load")
        subprocess.run(["cc", "-O2", HERE / "load.c", "-o", tool, "-lrdkafka"], check=True)
        for run in range(args.runs):
            load = (tool, args.records, args.requests, threading.Barrier(2))
            with ThreadPoolExecutor() as pool:
                jobs = {side: pool.submit(measure, getattr(args, side), *load) for side in runs}
            for side, job in jobs.items():
                runs[side].append(job.result())
                for name, value in runs[side][-1].items():
                    print(f"run {run + 1}, {side}, {name}: {value:.3f} s/GB", flush=True)
    print("medians")
    for name in runs["before"][0]:
        before, after = (statistics.median(it[name] for it in side) for side in runs.values())
        print(f"{name}: {before:.3f} s/GB before, {after:.3f} s/GB after, {100 * (after / before - 1):+.1f} %")


if __name__ == "__main__":
    main()
