"""Compares the CPU time per GB of two broker binaries, while /metrics is scraped every second.

overhead.py BEFORE AFTER [--runs N] [--records N]      needs librdkafka-dev and a C compiler

Each run gives both binaries the same two loads at the same time, so that they meet the same noise. Nothing is asserted.
"""

import argparse
import os
import re
import statistics
import subprocess
import tempfile
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

GB = 1_000_000_000
RECORD_BYTES = 1024
DIRECT = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def cpu_seconds(pid: int) -> float:
    """The time of all threads. The process's CPU clock (clock_getcpuclockid(3)) is finer than the ticks in /proc."""
    return time.clock_gettime((~pid << 3) | 2)


def scrape(url: str, done: threading.Event, sizes: list[int]) -> None:
    while not done.is_set():
        with DIRECT.open(url, timeout=30) as page:
            sizes.append(len(page.read()))
        done.wait(1)


def measure(binary: str, tool: str, records: int, requests: int, both: threading.Barrier) -> dict[str, float]:
    """The broker's CPU seconds per GB, for each load."""
    with tempfile.TemporaryDirectory() as folder, open(Path(folder, "log"), "w+") as log:
        command = [binary, "dev", "--port", "0", "--metrics-port", "0", "--data", os.path.join(folder, "data")]
        broker = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
        done, found = threading.Event(), {}
        sizes: list[int] = []
        try:
            assert broker.stdout
            address = re.findall(r"ready on (\S+),", broker.stdout.readline())[0]
            url = re.findall(r"http://\S+/metrics", Path(log.name).read_text())[0]
            scraper = threading.Thread(target=scrape, args=(url, done, sizes))
            scraper.start()

            def run(*words: object) -> None:
                both.wait(600)
                subprocess.run(list(map(str, words)), stdout=subprocess.DEVNULL, check=True)

            run(binary, "topic", "create", "six", "-p", 6, "-b", address)
            began = cpu_seconds(broker.pid)
            run(tool, address, "six", "throughput", records, RECORD_BYTES)
            run(binary, "consume", "six", "--until-end", "-g", "reader", "-b", address)
            between = cpu_seconds(broker.pid)
            run(tool, address, "six", "latency", requests, RECORD_BYTES)
            found["batches, written and read"] = (between - began) / (records * RECORD_BYTES / GB)
            found["one record per request"] = (cpu_seconds(broker.pid) - between) / (requests * RECORD_BYTES / GB)
            assert scraper.is_alive() and sizes, "the scrapes have failed"
            done.set()
            scraper.join()
        finally:
            done.set()
            broker.kill()
            broker.wait()
    return found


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
        subprocess.run(["cc", "-O2", Path(__file__).with_name("load.c"), "-o", tool, "-lrdkafka"], check=True)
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
