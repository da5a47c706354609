"""Eight clients change the registry at three brokers that are killed, paused and cut off.

A subject's schemas are records of ints, so a reader is compatible if the writer has each field that lacks a default.
"""
import itertools
import json
import os
import signal
import subprocess
import sys
import threading
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPException
from pathlib import Path
from random import Random
from typing import Any

from harness import network
from harness.cluster import NODES, Cluster
from harness.process import bound, held, wait_until
from registry import SEED, Registry

CLIENTS, PORT = 8, 8081
FAULTS = ("killed", "cut off", "without peers", "paused")
# The changes that must be acknowledged during each fault, and after it.
PROGRESS = 150
Place = tuple[str, int]


def connect(timeout: float) -> dict[int, Registry]:
    return {it: Registry(f"{network.HOSTS[it]}:{PORT}", timeout) for it in NODES}


class History:
    """What the brokers have answered."""

    def __init__(self) -> None:
        self.versions: list[tuple[Place, int, str]] = []
        self.deleted: list[Place] = []
        self.configured: list[str] = []
        self.statuses: list[int] = []
        self.turns, self.is_over = itertools.count(), threading.Event()

    def changes(self) -> int:
        return len(self.versions) + len(self.deleted) + len(self.configured)


class Client:
    def __init__(self, history: History, number: int) -> None:
        self.history, self.random, self.brokers = history, Random(SEED * CLIENTS + number), connect(2)
        # A client that waited at a failed broker for every third request would change little.
        self.avoided, self.avoided_until = 0, 0.0

    def call(self, method: str, path: str, body: object = None, refusals: tuple[int, ...] = ()) -> Any:
        """Asks any broker. Returns None if the outcome is unknown or one of `refusals`."""
        node = self.random.choice([it for it in NODES if it != self.avoided or time.monotonic() > self.avoided_until])
        try:
            status, answer = self.brokers[node].call(method, path, body)
        except (OSError, HTTPException):
            status, answer = 0, None
            self.avoided, self.avoided_until = node, time.monotonic() + 2
        self.history.statuses.append(status)
        if status == 200:
            return answer
        assert not status or answer["error_code"] in (50002, 50003, *refusals), f"{method} {path}: {answer}"
        return None

    def register(self, subject: str, turn: int) -> Place | None:
        forms: list[dict[str, object]] = [{}, {"default": 0}]
        fields = [{"name": it, "type": "int", **self.random.choice(forms)} for it in self.random.sample("abcd", 2)]
        text = json.dumps({"type": "record", "name": "R", "doc": str(turn), "fields": fields}, separators=(",", ":"))
        if not (added := self.call("POST", f"/subjects/{subject}/versions", {"schema": text}, (409,))):
            return None
        self.history.versions.append(((subject, added["version"]), added["id"], text))
        for path in (f"/schemas/ids/{added['id']}", f"/subjects/{subject}/versions/{added['version']}"):
            read = self.call("GET", path)
            assert not read or read["schema"] == text, f"{path} gives {read}, not {text}"
        return subject, added["version"]

    def step(self) -> None:
        turn = next(self.history.turns)
        if turn % 10:
            # The clients race for one subject at a time.
            self.register(f"shared-{turn // 50}", turn)
        elif place := self.register(subject := f"own-{turn}", turn):
            if self.call("PUT", f"/config/{subject}", {"compatibility": "NONE"}):
                self.history.configured.append(subject)
            if self.call("DELETE", f"/subjects/{subject}/versions/{place[1]}"):
                self.history.deleted.append(place)
                assert not self.call("GET", f"/subjects/{subject}/versions", refusals=(40401,)), "a delete is undone"

    def run(self) -> None:
        try:
            while not self.history.is_over.wait(0.01):
                self.step()
        finally:
            self.history.is_over.set()


def strike(cluster: Cluster, history: History) -> Counter[str]:
    """Each fault strikes the topic's leader and then another broker. Then all are killed at once."""
    def goes_on(when: str) -> None:
        wanted = history.changes() + PROGRESS
        wait_until(f"changes {when}", lambda: history.changes() >= wanted or history.is_over.is_set(), 180)

    until = time.monotonic() + float(os.environ.get("FAULT_SECONDS", "0"))
    struck: Counter[str] = Counter()
    goes_on("at first")
    while not history.is_over.is_set() and (not struck or time.monotonic() < until):
        for fault, step in itertools.product(FAULTS, (0, 1)):
            node = NODES[(NODES.index(cluster.leader("__seedlog_schemas")) + step) % len(NODES)]
            with network.failing(cluster.brokers[node], node, fault):
                goes_on(f"while broker {node} is {fault}")
            network.heal()
            struck[fault] += 1
        cluster.stop(signal.SIGKILL)
        cluster.start()
        goes_on("after all were killed")
        struck["all killed"] += 1
    return struck


def listing(broker: Registry) -> list[Any]:
    versions: list[Any] = []
    while page := broker.succeed("GET", f"/schemas?deleted=true&limit=10000&offset={len(versions)}"):
        versions += page
    return versions


def judge(history: History) -> None:
    brokers = connect(60)
    final, *others = map(listing, brokers.values())
    assert all(it == final for it in others), "the brokers disagree"
    stored = {(it["subject"], it["version"]): it for it in final}
    for place, schema_id, text in history.versions:
        found = stored.get(place, {})
        assert (found.get("id"), found.get("schema")) == (schema_id, text), f"{place} is lost"
    assert all(stored[it].get("deleted") for it in history.deleted), "a delete is lost"
    assert all(brokers[1].call("GET", f"/config/{it}")[0] == 200 for it in history.configured), "a config is lost"
    assert len({it["id"] for it in final}) == len({it["schema"] for it in final}) == len(final), "an id is shared"
    for (subject, version), it in stored.items():
        if version > 1:
            written = {field["name"] for field in json.loads(stored[subject, version - 1]["schema"])["fields"]}
            needed = {field["name"] for field in json.loads(it["schema"])["fields"] if "default" not in field}
            assert needed <= written, f"version {version} of {subject} is incompatible"
    assert 409 in history.statuses and history.deleted and history.configured


def main(binary: str, folder: Path) -> None:
    cluster, history, began = network.cluster(binary, folder), History(), time.monotonic()
    for node, broker in cluster.brokers.items():
        broker.options.append(f"--listener=registry://{network.HOSTS[node]}:{PORT}?registry")
    with cluster, ThreadPoolExecutor(CLIENTS) as pool:
        wait_until("three brokers that are not fenced", lambda: "up=1,2,3" in cluster.seedlog("cluster", "status"))
        clients = [pool.submit(Client(history, it).run) for it in range(CLIENTS)]
        try:
            struck = strike(cluster, history)
        finally:
            history.is_over.set()
        for it in clients:
            it.result()
        cluster.leader("__seedlog_schemas")
        judge(history)
    held(f"no change is lost, no id has two schemas, and no version is incompatible | {time.monotonic() - began:.0f} s "
         f"| {history.changes():,} changes | {dict(struck)} | statuses {dict(Counter(history.statuses))}")


def run(binary: str, folder: Path) -> None:
    namespaces = ["unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
    subprocess.run(bound([*namespaces, sys.executable, __file__, binary, str(folder)]), check=True)


if __name__ == "__main__":
    network.run(lambda: main(sys.argv[1], Path(sys.argv[2])))
