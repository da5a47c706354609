"""Two Connect workers run Debezium on PostgreSQL and a file sink. A broker dies, and then Debezium's worker."""

import json
import random
import shutil
import subprocess
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from broker import free_port
from recipes import recipe
from testbed import ENVIRONMENT, JARS, SESSION_MS, Reader, Testbed, repeating

TOPIC = "shop.public.orders"
SNAPSHOT_ROWS = 200
TIMERS: dict[str, object] = {
    "offset.flush.interval.ms": 2000,
    "scheduled.rebalance.max.delay.ms": 0,
    "consumer.session.timeout.ms": SESSION_MS,
}

# Debezium's letter for the operation, and the row's version after it. A deleted row has none.
Change = tuple[str, int | None]
Histories = dict[int, list[Change]]


class Shop:
    """A PostgreSQL server with the table `orders`, and the changes that each row went through."""

    def __init__(self, bed: Testbed) -> None:
        self.port = str(free_port())
        programs = max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent
        data = bed.folder / "postgres"
        data.mkdir()
        shutil.chown(data, "postgres")
        # PostgreSQL refuses to run as root.
        user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"]
        bed.start("initdb", [*user, f"{programs}/initdb", "--no-sync", "--auth-host=scram-sha-256", str(data)])
        bed.finish("initdb")
        server = [f"{programs}/postgres", "-D", str(data), "-k", str(data), "-h", "127.0.0.1", "-p", self.port]
        bed.start("postgres", [*user, *server, "--wal_level=logical", "--fsync=off"])
        bed.wait("PostgreSQL", lambda: "ready to accept connections" in bed.log("postgres"))

        self.psql = [f"{programs}/psql", "-qX", "-v", "ON_ERROR_STOP=1", "-U", "postgres"]
        self.psql += ["-h", str(data), "-p", self.port]
        self.run("postgres", "CREATE DATABASE shop")
        self.run("shop", "CREATE TABLE orders (id int PRIMARY KEY, version int NOT NULL)")
        self.run("shop", f"INSERT INTO orders SELECT id, 0 FROM generate_series(0, {SNAPSHOT_ROWS - 1}) AS id")
        self.run("shop", recipe("debezium.sql", {}))
        self.histories: Histories = {row: [("r", 0)] for row in range(SNAPSHOT_ROWS)}
        self.rows = list(self.histories)
        self.random = random.Random(0)

    def run(self, database: str, statements: str) -> None:
        subprocess.run([*self.psql, database], input=statements, text=True, env=ENVIRONMENT, check=True, timeout=60)

    def next_change(self) -> str:
        [operation] = self.random.choices("cud", (1, 8, 1))
        row = len(self.histories) if operation == "c" else self.random.choice(self.rows)
        history = self.histories.setdefault(row, [])
        version = len(history)
        history.append((operation, None if operation == "d" else version))
        if operation == "c":
            self.rows.append(row)
            return f"INSERT INTO orders VALUES ({row}, {version});"
        if operation == "d":
            self.rows.remove(row)
            return f"DELETE FROM orders WHERE id = {row};"
        return f"UPDATE orders SET version = {version} WHERE id = {row};"

    def change_rows(self) -> None:
        self.run("shop", "\n".join(self.next_change() for _ in range(25)))


def histories(values: Iterable[str | bytes | None]) -> Histories:
    """The changes of each row in Debezium's events. Tombstones are left out."""
    found: Histories = defaultdict(list)
    for event in filter(None, (json.loads(it or "null") for it in values)):
        row, after = event["after"] or event["before"], event["after"] or {}
        found[row["id"]].append((event["op"], after.get("version")))
    return found


def is_complete(made: Histories, seen: Histories) -> bool:
    """Whether each row has reached its last change.

    A row may go back and repeat changes. It fails if it skips one, or if a second snapshot shows it in a later version.
    """
    for row, changes in seen.items():
        position = -1
        for change in changes:
            assert change in made.get(row, [])[: position + 2], f"row {row} had {made.get(row)}, but got {changes}"
            position = made[row].index(change)
    return all(seen.get(row, [])[-1:] == changes[-1:] for row, changes in made.items())


def ask(worker: str, path: str, body: str | None = None) -> Any:
    """The worker's answer, or None while it starts or rebalances."""
    request = Request(f"http://{worker}{path}", body.encode() if body else None, {"Content-Type": "application/json"})
    try:
        with urlopen(request, timeout=60) as response:
            return json.load(response)
    except HTTPError as error:
        assert error.code in (404, 409, 500, 503), f"{path}: {error.code} {error.read()!r}"
    except OSError:
        pass
    return None


def start_workers(bed: Testbed) -> list[str]:
    """Returns the workers' addresses, which are also their names in Connect and in the testbed."""
    shutil.copytree(JARS / "debezium", bed.folder / "plugins/debezium")
    workers = [f"127.0.0.{host}:{free_port()}" for host in (1, 2)]
    for worker in workers:
        places = {"connect-1:8083": worker, "/opt/connect/plugins": str(bed.folder / "plugins")}
        config = Path(bed.write_config("connect.properties", places, TIMERS)).rename(bed.folder / worker)
        bed.start_java(worker, "kafka", "org.apache.kafka.connect.cli.ConnectDistributed", str(config))
    bed.wait("two workers", lambda: all(ask(it, "/health") for it in workers))
    return workers


def task_owner(worker: str, connector: str) -> str | None:
    for task in (ask(worker, f"/connectors/{connector}/status") or {}).get("tasks", []):
        assert task["state"] != "FAILED", f"{connector} failed: {task['trace']}"
        if task["state"] == "RUNNING":
            return str(task["worker_id"])
    return None


def add_connector(bed: Testbed, worker: str, name: str, places: dict[str, str]) -> None:
    config = recipe(f"{name}.json", places)
    bed.wait(name, lambda: ask(worker, "/connectors", config) or ask(worker, f"/connectors/{name}"))
    bed.wait(f"the task of {name}", lambda: task_owner(worker, name))


def has_flushed_a_change(worker: str) -> bool:
    """Whether Connect has stored an offset past the snapshot. Before that, a new task would take another snapshot."""
    offsets = (ask(worker, "/connectors/orders-source/offsets") or {}).get("offsets", [])
    return any("snapshot" not in it["offset"] for it in offsets)


def run(bed: Testbed) -> str:
    shop, workers, sink = Shop(bed), start_workers(bed), bed.folder / "orders.jsonl"
    add_connector(bed, workers[0], "orders-source", {"postgres-1": "127.0.0.1", "5432": shop.port})
    bed.wait("Debezium's topic", lambda: bed.brokers[0].partitions(TOPIC))
    reader = Reader(bed.address, TOPIC)
    bed.wait("the snapshot", lambda: len(reader.records()) >= SNAPSHOT_ROWS)

    with repeating(shop.change_rows, 4):
        bed.wait("a stored offset", lambda: has_flushed_a_change(workers[0]))
        add_connector(bed, workers[0], "orders-sink", {"/var/lib/connect/orders.jsonl": str(sink)})
        bed.wait("the sink's first lines", lambda: sink.exists() and sink.stat().st_size)
        bed.kill_coordinator("connect", TOPIC)
        reader.await_more(bed, 500, "after the broker's death")
        owner = bed.wait("Debezium's worker", lambda: task_owner(workers[0], "orders-source"))
        bed.kill(owner)
        [survivor] = set(workers) - {owner}
        bed.wait("the other worker takes over", lambda: task_owner(survivor, "orders-source") == survivor)
        reader.await_more(bed, 300, "after the worker's death")

    def in_topic() -> Histories:
        return histories(it.value() for it in reader.records())

    def in_file() -> Histories:
        # The sink may be in the middle of the last line.
        return histories(sink.read_text().split("\n")[:-1])

    bed.wait("every change in the topic", lambda: is_complete(shop.histories, in_topic()))
    bed.wait("every change in the sink's file", lambda: is_complete(shop.histories, in_file()))
    made, seen = (sum(map(len, it.values())) for it in (shop.histories, in_topic()))
    return f"{made} changes of {len(shop.histories)} rows in the topic and the file, {seen - made} repeats"
