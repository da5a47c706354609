"""Under a producer and a group, three brokers grow to five, are rebalanced, and shrink to three by decommissioning."""
import json
import signal
import time
from pathlib import Path
from typing import Any

import faults
from harness.broker import Broker
from harness.cluster import Cluster
from history import judge
from traffic import PARTITIONS, TOPIC, Traffic

# Topics of unequal sizes, so that even counts of replicas are not even bytes by chance.
BACKLOG_MIB = {"large": 48, "small": 9}
BACKLOG_PARTITIONS = 9


def join(cluster: Cluster, node: int) -> None:
    joined = cluster.add(node)
    joined.options += ["--journal-initial-bytes=1MiB"]
    joined.start()
    joined.wait_until_ready()


def loads(broker: Broker) -> dict[str, list[int]]:
    """The replicas, bytes and actual leaderships of each broker."""
    planned = json.loads(broker.seedlog("cluster", "rebalance", "--dry-run", "-o", "json"))["brokers"]
    members = json.loads(broker.seedlog("cluster", "members", "-o", "json"))
    found = {key: [it["before"][key] for it in planned] for key in ("replicas", "bytes")}
    return {**found, "leaders": [it["leads"] for it in members]}


def is_even(found: dict[str, list[int]]) -> bool:
    return all(max(each) - min(each) <= max(each) / 10 for each in found.values())


def without_implicit_acks(events: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """A move raises the leader epoch, which fails the batches that wait. If the next batch succeeds, librdkafka
    concludes that they were written, and knows no offset. The judge needs one, so their records are looked for here."""
    read = {(it["partition"], it["value"]) for it in events if it["op"] == "read" and it["by"] == "reader"}
    assert all((it["partition"], it["value"]) in read for it in events if it["op"] == "ack")
    return [it for it in events if it["op"] != "ack" or (it["offset"] is not None and it["offset"] >= 0)]


def story(binary: str, root: str, _seconds: float) -> None:
    cluster = Cluster(binary, Path(root))
    cluster.start()
    brokers, first = cluster.brokers, cluster.brokers[1]
    cluster.create(TOPIC, len(PARTITIONS))
    for topic, mib in BACKLOG_MIB.items():
        cluster.create(topic, BACKLOG_PARTITIONS)
        lines = "".join(f"{key}:{'x' * 4000}\n" for key in range(mib * 256))
        first.seedlog("produce", topic, "--key-separator", ":", text=lines)
    traffic = Traffic(cluster.addresses)
    try:
        traffic.goes_on("at first")
        traffic.is_read("at first")
        for node in (4, 5):
            join(cluster, node)
        traffic.wait_until("full ISRs", lambda: faults.settled_leaders(brokers.values()))
        assert not is_even(loads(first))
        began = time.monotonic()
        summary = first.seedlog("cluster", "rebalance", "--throttle", "20MiB").splitlines()[-2]
        seconds, even = time.monotonic() - began, loads(first)
        assert len(even["bytes"]) == len(brokers) and is_even(even), even
        traffic.goes_on("after the rebalance")
        print(f"   rebalance | {summary}, in {seconds:.1f} s | {even} | held")
        # An observer and a voter.
        for leaving in (5, 2):
            said = first.seedlog("cluster", "decommission", str(leaving)).splitlines()[-1]
            brokers.pop(leaving).process.wait(60)
            traffic.goes_on(f"without broker {leaving}")
        assert said.endswith("the voters are 1,3,4"), said
        assert len(set(loads(first)["replicas"])) == 1
        history = without_implicit_acks(traffic.finish())
    finally:
        traffic.runs = False
    for topic, mib in BACKLOG_MIB.items():
        records = first.seedlog("consume", topic, "--until-end", "--key-separator", ":").split()
        keys = [it.split(":")[0] for it in records]
        assert sorted(map(int, keys)) == list(range(mib * 256)), topic
    cluster.stop(signal.SIGTERM)
    stall = traffic.stall(PARTITIONS, 0)
    print(f"   decommission | {said} | longest stall {stall:.2f} s | {judge(history, root)} | held")


if __name__ == "__main__":
    faults.main(story)
