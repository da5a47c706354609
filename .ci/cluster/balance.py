"""Under a producer and a group, three brokers grow to five, are rebalanced, and shrink to three by decommissioning."""
import json
import signal
import subprocess
import time
from typing import Any

import faults
from broker import free_port, wait_until
from history import judge
from traffic import PARTITIONS, TOPIC, Traffic

# Topics of unequal sizes, so that even counts of replicas are not even bytes by chance.
BACKLOG_MIB = {"large": 48, "small": 9}
BACKLOG_PARTITIONS = 9


class Node(faults.Voter):
    hosts = dict.fromkeys(range(1, 6), "127.0.0.1")

    def run(self, *words: str) -> str:
        command = [self.binary, *words, "-b", self.addr]
        return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, timeout=180).stdout


def join(first: Node, root: str, node: int, voters: list[Node]) -> Node:
    ports = {it.node: tuple(int(at.split(":")[1]) for at in (it.addr, it.peer)) for it in voters}
    free: set[int] = set()
    while len(free) < 2:
        free.add(free_port())
    joined = Node(first.binary, root, node, {**ports, node: tuple(free)}, ["--journal-initial-bytes", "1MiB"])
    wait_until(f"broker {node}", joined.is_ready)
    return joined


def loads(broker: Node) -> dict[str, list[int]]:
    """The replicas, bytes and actual leaderships of each broker."""
    planned: list[dict[str, Any]] = json.loads(broker.run("cluster", "rebalance", "--dry-run", "-o", "json"))["brokers"]
    found = {key: [it["before"][key] for it in planned] for key in ("replicas", "bytes")}
    return {**found, "leaders": [it["leads"] for it in json.loads(broker.run("cluster", "members", "-o", "json"))]}


def is_even(found: dict[str, list[int]]) -> bool:
    return all(max(each) - min(each) <= max(each) / 10 for each in found.values())


def without_implicit_acks(events: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """A move raises the leader epoch, which fails the batches that wait. If the next batch succeeds, librdkafka
    concludes that they were written, and knows no offset. The judge needs one, so their records are looked for here."""
    read = {(it["partition"], it["value"]) for it in events if it["op"] == "read" and it["by"] == "reader"}
    assert all((it["partition"], it["value"]) in read for it in events if it["op"] == "ack")
    return [it for it in events if it["op"] != "ack" or (it["offset"] is not None and it["offset"] >= 0)]


def story(binary: str, root: str, _seconds: float) -> None:
    brokers: list[Node] = faults.found(binary, root, kind=Node)
    first = brokers[0]
    faults.create(first, TOPIC, len(PARTITIONS))
    for topic, mib in BACKLOG_MIB.items():
        faults.create(first, topic, BACKLOG_PARTITIONS)
        lines = b"".join(b"%d:%s\n" % (key, b"x" * 4000) for key in range(mib * 256))
        subprocess.run([binary, "produce", topic, "--key-separator", ":", "-b", first.addr],
                       input=lines, check=True, capture_output=True)
    traffic = Traffic(",".join(it.addr for it in brokers))
    try:
        traffic.goes_on("at first")
        traffic.is_read("at first")
        brokers += [join(first, root, node, brokers) for node in (4, 5)]
        traffic.wait_until("full ISRs", lambda: faults.settled_leaders(brokers))
        assert not is_even(loads(first))
        began = time.monotonic()
        summary = first.run("cluster", "rebalance", "--throttle", "20MiB").splitlines()[-2]
        seconds, even = time.monotonic() - began, loads(first)
        assert len(even["bytes"]) == len(brokers) and is_even(even), even
        traffic.goes_on("after the rebalance")
        print(f"   rebalance | {summary}, in {seconds:.1f} s | {even} | held")
        # An observer and a voter.
        for leaving in (brokers[4], brokers[1]):
            said = first.run("cluster", "decommission", str(leaving.node)).splitlines()[-1]
            wait_until("the end of its process", lambda it=leaving: it.process.poll() is not None)
            brokers.remove(leaving)
            traffic.goes_on(f"without broker {leaving.node}")
        assert said.endswith("the voters are 1,3,4"), said
        assert len(set(loads(first)["replicas"])) == 1
        history = without_implicit_acks(traffic.finish())
    finally:
        traffic.runs = False
    for topic, mib in BACKLOG_MIB.items():
        records = first.run("consume", topic, "--until-end", "--key-separator", ":").split()
        keys = [it.split(":")[0] for it in records]
        assert sorted(map(int, keys)) == list(range(mib * 256)), topic
    for it in brokers:
        it.stop(signal.SIGTERM)
    stall = traffic.stall(PARTITIONS, 0)
    print(f"   decommission | {said} | longest stall {stall:.2f} s | {judge(history, root)} | held")


if __name__ == "__main__":
    faults.main(story)
