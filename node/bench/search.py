"""Measures a search of a whole topic over HTTP, and a producer's latency with and without it.

The topic has JSON records in 200 partitions. The search is the console's: newest first, for one value of a field. The
producer is `seedlog bench latency`, on another topic of the same broker.
"""

import argparse
import json
import os
import subprocess
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from checkout import TARGET
from harness.broker import dev
from harness.process import free_port
from subjects import run
from table import new_table, print_table, rotated

RUNS, PARTITIONS, SECONDS = 3, 200, 10


def fill(binary: Path, address: str, topic: str, records: int, *options: str) -> None:
    run(binary, "topic", "create", topic, f"--partitions={PARTITIONS}", "-b", address)
    argv = [str(binary), "produce", topic, "-K", "\t", "-b", address, *options]
    with subprocess.Popen(argv, stdin=subprocess.PIPE, text=True) as producer:
        assert producer.stdin
        rest = '"action":"click","page":"/items/42","agent":"Mozilla/5.0 (X11; Linux x86_64)"'
        producer.stdin.writelines(f'{it}\t{{"user":{{"id":{it}}},{rest}}}\n' for it in range(records))
    assert producer.returncode == 0


def search(port: int, stop: threading.Event, topic: str = "events", **fields: str) -> int:
    """Returns the number of matches."""
    body: dict[str, object] = {"filter": "user.id = 12", "order": "newest", **fields}
    found = 0
    with closing(HTTPConnection("127.0.0.1", port)) as connection:
        while not stop.is_set():
            connection.request("POST", f"/topics/{topic}/records:search", json.dumps(body))
            page = json.loads(connection.getresponse().read())
            found += len(page["records"])
            body["cursor"] = page["cursor"]
            if not page["cursor"]:
                break
    return found


def latencies(binary: Path, address: str, port: int, searches: int) -> dict[str, float]:
    """The producer's latencies, while so many clients search again and again."""
    stop = threading.Event()

    def repeat() -> None:
        while not stop.is_set():
            search(port, stop)

    with ThreadPoolExecutor() as pool:
        running = [pool.submit(repeat) for _ in range(searches)]
        try:
            result = json.loads(run(binary, "bench", "latency", f"--duration={SECONDS}s", "-o", "json", "-b", address))
        finally:
            stop.set()
        for it in running:
            it.result()
    return {it: result["ack_ms"][it] for it in ("p50", "p99")}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="the seedlog binary of `cargo build --release`")
    parser.add_argument("--records", type=int, default=5_000_000)
    arguments = parser.parse_args()
    binary, port, table = arguments.binary.resolve(), free_port(), new_table()
    with tempfile.TemporaryDirectory(dir=TARGET) as name, dev(binary, Path(name), f"--http-port={port}") as broker:
        fill(binary, broker.addr, "events", arguments.records)
        os.sync()
        began = time.monotonic()
        found = search(port, threading.Event())
        assert found == 1, found
        print(f"One search of {arguments.records:,} records took {time.monotonic() - began:.1f} s.")
        for number in range(RUNS):
            for column, searches in rotated([("alone", 0), ("one search", 1), ("four searches", 4)], number):
                for measure, value in latencies(binary, broker.addr, port, searches).items():
                    table["producer", f"ack {measure}, ms"][column].append(value)
    ratios = {"ratio of one": ("one search", "alone"), "ratio of four": ("four searches", "alone")}
    print_table(["client", "measure"], table, ratios)


if __name__ == "__main__":
    main()
