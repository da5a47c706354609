"""Two Connect workers run Debezium on PostgreSQL and a file sink. A broker dies, and then Debezium's worker."""

import json
import random
import shutil
import subprocess
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

from harness.process import free_port, repeating
from harness.recipes import ask, recipe, task_owner
from story import ENVIRONMENT, JARS, SESSION_MS, Reader, Story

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

    def __init__(self, story: Story) -> None:
        self.port = str(free_port())
        programs = max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent
        data = story.folder / "postgres"
        data.mkdir()
        shutil.chown(data, "postgres")
        # PostgreSQL refuses to run as root.
        user = ["setpriv", "--reuid=postgres", "--regid=postgres", "--clear-groups"]
        story.start("initdb", [*user, f"{programs}/initdb", "--no-sync", "--auth-host=scram-sha-256", str(data)])
        story.finish("initdb")
        server = [f"{programs}/postgres", "-D", str(data), "-k", str(data), "-h", "127.0.0.1", "-p", self.port]
        story.start("postgres", [*user, *server, "--wal_level=logical", "--fsync=off"])
        story.wait("PostgreSQL", lambda: story.tools["postgres"].has_printed("ready to accept connections"))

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


def start_workers(story: Story) -> list[str]:
    """Returns the workers' addresses, which are also their names in Connect and in the story."""
    shutil.copytree(JARS / "debezium", story.folder / "plugins/debezium")
    workers = [f"127.0.0.{host}:{free_port()}" for host in (1, 2)]
    for worker in workers:
        places = {"connect-1:8083": worker, "/opt/connect/plugins": str(story.folder / "plugins")}
        config = Path(story.write_config("connect.properties", places, TIMERS)).rename(story.folder / worker)
        story.start_java(worker, "kafka", "org.apache.kafka.connect.cli.ConnectDistributed", str(config))
    story.wait("two workers", lambda: all(ask(it, "/health") for it in workers))
    return workers


def add_connector(story: Story, worker: str, name: str, places: dict[str, str]) -> None:
    config = recipe(f"{name}.json", places)
    story.wait(name, lambda: ask(worker, "/connectors", config) or ask(worker, f"/connectors/{name}"))
    story.wait(f"the task of {name}", lambda: task_owner(worker, name))


def has_flushed_a_change(worker: str) -> bool:
    """Whether Connect has stored an offset past the snapshot. Before that, a new task would take another snapshot."""
    offsets = (ask(worker, "/connectors/orders-source/offsets") or {}).get("offsets", [])
    return any("snapshot" not in it["offset"] for it in offsets)


def run(story: Story) -> str:
    shop, workers, sink = Shop(story), start_workers(story), story.folder / "orders.jsonl"
    add_connector(story, workers[0], "orders-source", {"postgres-1": "127.0.0.1", "5432": shop.port})
    story.wait("Debezium's topic", lambda: story.living().partitions(TOPIC))
    reader = Reader(story.address, TOPIC)
    story.wait("the snapshot", lambda: len(reader.records()) >= SNAPSHOT_ROWS)

    with repeating(shop.change_rows, 4):
        story.wait("a stored offset", lambda: has_flushed_a_change(workers[0]))
        add_connector(story, workers[0], "orders-sink", {"/var/lib/connect/orders.jsonl": str(sink)})
        story.wait("the sink's first lines", lambda: sink.exists() and sink.stat().st_size)
        story.kill_coordinator("connect", TOPIC)
        reader.await_more(story, 500, "after the broker's death")
        owner = story.wait("Debezium's worker", lambda: task_owner(workers[0], "orders-source"))
        story.kill(owner)
        [survivor] = set(workers) - {owner}
        story.wait("the other worker takes over", lambda: task_owner(survivor, "orders-source") == survivor)
        reader.await_more(story, 300, "after the worker's death")

    def in_topic() -> Histories:
        return histories(it.value() for it in reader.records())

    def in_file() -> Histories:
        # The sink may be in the middle of the last line.
        return histories(sink.read_text().split("\n")[:-1])

    story.wait("every change in the topic", lambda: is_complete(shop.histories, in_topic()))
    story.wait("every change in the sink's file", lambda: is_complete(shop.histories, in_file()))
    made, seen = (sum(map(len, it.values())) for it in (shop.histories, in_topic()))
    return f"{made} changes of {len(shop.histories)} rows in the topic and the file, {seen - made} repeats"
