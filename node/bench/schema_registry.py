"""Measures the schema registry of one broker: a lookup by id, the first request after a start, and decoded searches.

The registry has 20,000 versions. One connection sends one request at a time. Each search reads the same million
records, which are stored as JSON, as Avro and as Protobuf.
"""

import argparse
import json
import os
import socket
import tempfile
import threading
import time
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

from checkout import TARGET
from harness.broker import dev
from harness.process import free_port, get
from search import fill, search
from table import Table, median_and_range, new_table, print_table, rotated

RUNS, SUBJECTS, VERSIONS, REQUESTS, RECORDS = 3, 2_000, 10, 20_000, 1_000_000
USER = {"type": "record", "name": "User", "fields": [{"name": "id", "type": "long"}]}
FIELDS = [{"name": "user", "type": USER}, *({"name": it, "type": "string"} for it in ("action", "page", "agent"))]
SCHEMAS = {
    "AVRO": json.dumps({"type": "record", "name": "Event", "fields": FIELDS}),
    "PROTOBUF": """syntax = "proto3";
        message Event { User user = 1; string action = 2; string page = 3; string agent = 4; }
        message User { int64 id = 1; }""",
}


def register(connection: HTTPConnection, subject: str, kind: str, schema: str) -> int:
    body = json.dumps({"schemaType": kind, "schema": schema})
    connection.request("POST", f"/subjects/{subject}/versions", body, {"Content-Type": "application/json"})
    return int(json.loads(connection.getresponse().read())["id"])


def register_all(port: int) -> int:
    """Returns the last id."""
    with closing(HTTPConnection("127.0.0.1", port)) as connection:
        for subject in range(SUBJECTS):
            for version in range(VERSIONS):
                added = [{"name": f"field{it}", "type": "long", "default": 0} for it in range(version)]
                schema = {"type": "record", "name": f"Event{subject}", "fields": [*FIELDS, *added]}
                register(connection, f"topic{subject}-value", "AVRO", json.dumps(schema))
        return max(register(connection, kind, kind, schema) for kind, schema in SCHEMAS.items())


def microseconds_of(port: int, path: str) -> float:
    """Uses a bare socket, because Python's HTTP client takes longer than the broker."""
    request = f"GET {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n".encode()
    with socket.create_connection(("127.0.0.1", port)) as connection:
        began = time.monotonic()
        for _ in range(REQUESTS):
            connection.sendall(request)
            assert connection.recv(1 << 16).startswith(b"HTTP/1.1 200")
        return (time.monotonic() - began) * 1e6 / REQUESTS


def measure_lookups(port: int, schema_id: int) -> Table:
    table = new_table()
    for number in range(RUNS):
        for column, path in rotated([("by id", f"/schemas/ids/{schema_id}"), ("health", "/health")], number):
            table["µs a request",][column].append(microseconds_of(port, path))
    return table


def measure_searches(port: int) -> Table:
    table = new_table()
    for number in range(RUNS):
        for topic in rotated(["JSON", *SCHEMAS], number):
            began = time.monotonic()
            assert search(port, threading.Event(), topic, **({"format": "decoded"} if topic in SCHEMAS else {})) == 1
            table["thousand records/s",][topic].append(RECORDS / 1000 / (time.monotonic() - began))
    return table


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binary", type=Path, help="the seedlog binary of `cargo build --release`")
    binary, port = parser.parse_args().binary.resolve(), free_port()
    url = f"http://127.0.0.1:{port}"
    with tempfile.TemporaryDirectory(dir=TARGET) as name:
        with dev(binary, Path(name), f"--http-port={port}") as broker:
            schema_id = register_all(port)
            print_table(["lookup"], measure_lookups(port, schema_id), {"ratio": ("by id", "health")})
            fill(binary, broker.addr, "JSON", RECORDS)
            for kind in SCHEMAS:
                fill(binary, broker.addr, kind, RECORDS, f"--value-subject={kind}", f"--registry={url}")
            os.sync()
            print_table(["search"], measure_searches(port), {f"ratio of {it}": (it, "JSON") for it in SCHEMAS})
        waits = []
        for _ in range(RUNS):
            with dev(binary, Path(name), f"--http-port={port}"):
                began = time.monotonic()
                get(f"{url}/schemas/ids/{schema_id}")
                waits.append((time.monotonic() - began) * 1000)
        print(f"\nThe first request after a start took {median_and_range(waits)} ms.")


if __name__ == "__main__":
    main()
