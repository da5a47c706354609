"""HTTP writers and readers at three brokers, which are killed, paused and cut off in turn. Usage: failover.py SEEDLOG

A fault lasts until the writers at the other brokers, the tail and the group have all gone on.
"""
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import writing
from api import PARTITIONS, TOPIC, succeed
from harness import network
from harness.broker import configs
from harness.clients import read
from harness.cluster import NODES, Cluster
from harness.network import HOSTS
from harness.process import LIMIT_SECONDS, wait_until
from outcomes import Outcome, Place, Unacknowledged, check_the_checks, readers_faults, writers_faults
from reading import Group, Tail
from writing import V3, Retrying, Writer, write_once

ADDRESSES = {node: f"{HOSTS[node]}:8082" for node in NODES}
SETTINGS: dict[str, object] = {
    "offsets.topic.num.partitions": 1,
    "group.consumer.min.session.timeout.ms": 6000,
    "group.consumer.session.timeout.ms": 6000,
    "group.consumer.min.heartbeat.interval.ms": 500,
    "group.consumer.heartbeat.interval.ms": 500,
}
# Each broker leads a partition, so every fault hits a leader.
FAULTS = (
    ("killed", "the controller"),
    ("paused", "the coordinator"),
    ("cut off", "a member's broker"),
    ("killed", "a member's broker"),
    ("cut off from its peers", "the controller"),
    ("paused", "a member's broker"),
    ("killed", "the coordinator"),
)


class Story:
    def __init__(self, brokers: Cluster) -> None:
        addresses, first = list(ADDRESSES.values()), ADDRESSES[1]
        v3 = V3(succeed(first, "GET", "/v3/clusters")["data"][0]["cluster_id"])
        self.brokers, self.tail, self.group = brokers, Tail(addresses), Group(addresses)
        self.retrying = [Retrying(addresses, succeed(first, "POST", "/producers")["producer_id"], it)
                         for it in PARTITIONS]
        kinds: list[Writer] = [writing.keyed, writing.keyless, v3.stream, v3.batch]
        # A retrying writer has no broker of its own.
        self.writers = [(it, address) for it in kinds for address in addresses] + [(it, "") for it in self.retrying]
        self.told: dict[int, Outcome] = {}
        # For each writer, the first value of its last request that was acknowledged whole.
        self.progress = [-1] * len(self.writers)
        self.writes, pool = True, ThreadPoolExecutor(len(self.writers) + 3)
        self.write_jobs = [pool.submit(self.write, nth) for nth in range(len(self.writers))]
        steps = [self.tail.step, *(it.step for it in self.group.members)]
        self.read_jobs = [pool.submit(repeat, it) for it in steps]

    def write(self, nth: int) -> None:
        while self.writes:
            outcomes = write_once(*self.writers[nth])
            self.told.update(outcomes)
            if all(isinstance(it, Place) for it in outcomes.values()):
                self.progress[nth] = min(outcomes)
            time.sleep(writing.PAUSE_SECONDS)

    def wait(self, what: str, condition: Callable[[], object]) -> None:
        """Reports a client's own failure, rather than the wait that it causes."""
        def look() -> object:
            for job in self.write_jobs + self.read_jobs:
                if job.done():
                    job.result()
            time.sleep(0.2)
            return condition()

        wait_until(what, look, LIMIT_SECONDS)

    def acknowledged(self) -> set[tuple[Place, int]]:
        return {(it, value) for value, it in self.told.copy().items() if isinstance(it, Place)}

    def answered_failures(self) -> int:
        return sum(it in (Unacknowledged.NOT_WRITTEN, Unacknowledged.IN_DOUBT) for it in self.told.copy().values())

    def goes_on(self, when: str, without: str | None = None) -> None:
        mark, awaited = next(writing.numbers), [nth for nth, it in enumerate(self.writers) if it[1] != without]
        self.wait(f"acknowledgements {when}", lambda: all(self.progress[it] > mark for it in awaited))
        wanted = self.acknowledged()
        self.wait(f"the tail {when}", lambda: wanted <= self.tail.seen)
        self.wait(f"the group {when}", lambda: wanted <= self.group.seen)

    def recovers(self, when: str) -> None:
        self.wait(f"three brokers {when}", self.brokers.is_ready)
        marks = [(it, it.records) for it in self.group.members]
        self.goes_on(when)
        self.wait(f"full ISRs {when}", lambda: self.brokers.has_settled(TOPIC, "__consumer_offsets"))
        self.wait(f"records at both members {when}", lambda: all(it.records > mark for it, mark in marks))

    def node_of(self, role: str, turn: int) -> int:
        if role == "the controller":
            return wait_until("a controller", lambda: max(network.controller(1), 0))
        if role == "the coordinator":
            return self.brokers.leader("__consumer_offsets")
        return int(next(node for node, it in ADDRESSES.items() if it == self.group.members[turn % 2].address))

    def suffer(self, turn: int, fault: str, role: str) -> None:
        node, began = self.node_of(role, turn), time.monotonic()
        what = f"broker {node}, {role}, is {fault}"
        failures = self.answered_failures()
        with network.failing(self.brokers.brokers[node], node, fault):
            self.goes_on(f"while {what}", ADDRESSES[node])
            print(f"   {what}: all go on after {time.monotonic() - began:.0f} s", flush=True)
        if fault == "cut off from its peers":
            self.wait("the isolated broker to give up on records", lambda: self.answered_failures() > failures)
        if fault.startswith("cut off"):
            assert any(network.dropped_packets()), "no packet is dropped"
            network.heal()
        self.recovers(f"after {what}")

    def judge(self) -> None:
        oversized = write_once(writing.one_too_large, ADDRESSES[2])
        assert Counter(map(type, oversized.values()))[Unacknowledged] == 1, oversized
        self.told.update(oversized)
        self.writes = False
        self.wait("the writers' last answers", lambda: all(it.done() and not it.result() for it in self.write_jobs))
        log = {Place(it.partition, it.offset): int(it.value) for it in read(self.brokers.addresses, TOPIC)}
        assert not (faults := writers_faults(self.told, log)), faults[:10]
        check_the_checks(self.told, log)
        kinds = Counter("acknowledged" if isinstance(it, Place) else it.value for it in self.told.values())
        counts = ", ".join(f"{count} {name}" for name, count in kinds.most_common())
        print(f"   the log has what the writers were told | {counts}; {len(log)} in the log | held")
        retries = sum(it.failed_attempts for it in self.retrying)
        assert retries, "no fault has hit a retrying writer"
        print(f"   a numbered request is written once, at any broker | {retries} failed attempts | held")
        instances = sum(it.instances for it in self.group.members)
        assert instances > len(self.group.members) and self.tail.resumptions, "no reader has moved"
        for name, seen, moves in (("the tail", self.tail.seen, f"{self.tail.resumptions} resumptions"),
                                  ("the group", self.group.seen, f"{instances} instances")):
            self.wait(f"{name} to reach the end", partial(seen.issuperset, log.items()))
            assert not (faults := readers_faults(seen.copy(), log)), (name, faults[:10])
            print(f"   {name} has read the log and nothing else | {moves} | held")


def repeat(step: Callable[[], None]) -> None:
    while True:
        step()
        time.sleep(writing.PAUSE_SECONDS)


def main(binary: str) -> None:
    with tempfile.TemporaryDirectory() as folder:
        brokers = network.cluster(binary, Path(folder), configs(SETTINGS))
        for node, broker in brokers.brokers.items():
            broker.options += [f"--listener=http://{ADDRESSES[node]}"]
        with brokers:
            brokers.create(TOPIC, len(PARTITIONS))
            brokers.leader(TOPIC)
            story = Story(brokers)
            story.recovers("at first")
            for turn, (fault, role) in enumerate(FAULTS):
                story.suffer(turn, fault, role)
            story.judge()


if __name__ == "__main__":
    network.run(lambda: main(sys.argv[1]))
