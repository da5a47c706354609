"""Compares the records a second that one broker acknowledges over HTTP and over the Kafka port.

rest.py BROKER [--runs N] [--seconds S]      needs a C compiler and the package crc32c

Both get the same JSON values of 100 bytes for one partition, with acks=all, from 64 connections with one request in
flight each. Every measurement has a fresh broker, and the order alternates. Nothing is asserted.
"""

import argparse
import json
import os
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

from checkout import HERE
from harness.broker import dev
from harness.process import cpu_seconds, free_port
from harness.wire import Connection, framed, header, produce

CONNECTIONS, TOPIC, BATCHES = 64, "clicks", (100, 1)
VALUE = json.dumps({"user": 4711, "page": "/products/42", "note": "x" * 55}, separators=(",", ":")).encode()
assert len(VALUE) == 100


def http_request(records: int) -> bytes:
    body = b'{"records":[%s]}' % b",".join([b'{"value":%s}' % VALUE] * records)
    head = f"POST /topics/{TOPIC} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/vnd.kafka.json.v2+json\r\n"
    return f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body


def kafka_request(records: int) -> bytes:
    key, version, body = produce(TOPIC, [VALUE] * records, [0])
    return framed(header(key, version) + body)


REQUESTS = {"kafka": kafka_request, "http": http_request}


def build_replay(folder: Path) -> str:
    subprocess.run(["cc", "-std=gnu23", "-O2", HERE / "replay.c", "-o", folder / "replay"], check=True)
    return str(folder / "replay")


def measure(binary: str, tool: str, protocol: str, records: int, seconds: float) -> tuple[float, float]:
    """Records a second, and the cores that the broker has used."""
    with tempfile.TemporaryDirectory() as folder:
        http_port, request = free_port(), Path(folder, "request")
        request.write_bytes(REQUESTS[protocol](records))
        with dev(binary, Path(folder), f"--http-port={http_port}") as broker, Connection(broker.port) as connection:
            connection.create_topic(TOPIC, 1)
            port, before = http_port if protocol == "http" else broker.port, cpu_seconds(broker.process.pid)
            began = time.monotonic()
            rate = subprocess.check_output([tool, *map(str, (protocol, port, request, records, CONNECTIONS, seconds))])
            return float(rate), (cpu_seconds(broker.process.pid) - before) / (time.monotonic() - began)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=5)
    args = parser.parse_args()
    rates: dict[tuple[int, str], list[float]] = {}
    with tempfile.TemporaryDirectory() as folder:
        tool = build_replay(Path(folder))
        for run in range(args.runs):
            for records in BATCHES:
                for protocol in list(REQUESTS)[::-1 if run % 2 else 1]:
                    rate, cores = measure(args.binary, tool, protocol, records, args.seconds)
                    rates.setdefault((records, protocol), []).append(rate)
                    print(f"run {run + 1}, {protocol}, {records} a request: {rate:,.0f} records/s, "
                          f"broker at {cores:.2f} cores", flush=True)
    print("medians")
    for records in BATCHES:
        kafka, http = (statistics.median(rates[records, it]) for it in REQUESTS)
        print(f"{records} a request: {http:,.0f} records/s over HTTP, {kafka:,.0f} over Kafka, x{http / kafka:.2f}")


if __name__ == "__main__":
    main()
