"""Two copiers and a Streams application process one input exactly once, while brokers and workers fail.

A worker is a JVM with one instance of each application. Each round makes one fault of a broker and one of a worker. The
faults last until every application has committed input that was written after they began.
"""
import logging
import os
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

from common import STATE_TOPIC, java
from confluent_kafka import Consumer, Producer, TopicPartition
from harness import network
from harness.broker import configs
from harness.clients import PARTITIONS, Reader, impatient, is_stable, read
from harness.cluster import Cluster
from harness.network import WORKERS
from harness.process import LIMIT_SECONDS, Process, bound, wait_until
from harness.rounds import suffer
from outputs import STREAMS, judge, number

APPLICATIONS = ("copier-classic", "copier-consumer", STREAMS)
SETTINGS: dict[str, object] = {
    # Each broker leads one partition of each topic.
    "transaction.state.log.num.partitions": len(PARTITIONS),
    "offsets.topic.num.partitions": len(PARTITIONS),
    "group.consumer.min.session.timeout.ms": 6000,
    "group.consumer.session.timeout.ms": 6000,
    "group.consumer.min.heartbeat.interval.ms": 500,
    "group.consumer.heartbeat.interval.ms": 500,
}
# A value in the state topic has its state after its version, producer id, epoch and timeout.
STATE_AT, PREPARE_COMMIT, PREPARE_ABORT = 16, 2, 3


class Story:
    def __init__(self, brokers: Cluster, workers: dict[int, Process]) -> None:
        self.brokers, self.workers = brokers, workers
        self.producer = Producer(impatient(brokers.addresses) | {"enable.idempotence": True, "message.timeout.ms": 0})
        self.readers = {it: Reader(brokers.addresses, it) for it in APPLICATIONS}
        self.inputs = 0

    def wait(self, what: str, condition: Callable[[], object], writes: bool = True) -> None:
        """Writes about 30 inputs a second meanwhile."""
        def look() -> object:
            for worker in self.workers.values():
                worker.check()
            for partition in PARTITIONS if writes else ():
                self.producer.produce("input", b"%d" % self.inputs, partition=partition)
                self.inputs += 1
            self.producer.poll(0)
            time.sleep(0.08)
            for reader in self.readers.values():
                reader.poll()
            return condition()

        logging.info("waiting for %s", what)
        wait_until(what, look, LIMIT_SECONDS)

    def goes_on(self, when: str) -> None:
        """Waits until each application has committed an input of each partition that is not written yet."""
        first = self.inputs
        marks = {name: len(it.records) for name, it in self.readers.items()}

        def has_passed(name: str) -> bool:
            fresh = (number(it) for it in self.readers[name].records[marks[name]:])
            return len({it % len(PARTITIONS) for it in fresh if it >= first}) == len(PARTITIONS)

        for name in APPLICATIONS:
            self.wait(f"the output of {name} {when}", partial(has_passed, name))

    def recovers(self, when: str) -> None:
        """Waits for full ISRs and for copies from both workers, so that the next faults hit parts that work."""
        def has_full_isrs() -> bool:
            time.sleep(0.3)
            return self.brokers.has_settled("input", STATE_TOPIC, "__consumer_offsets")

        def both_copy() -> bool:
            return all(len({it.key for it in self.readers[name].records[mark:]}) == 2 for name, mark in marks.items())

        self.wait(f"three brokers {when}", self.brokers.is_ready)
        marks = {name: len(it.records) for name, it in self.readers.items() if name != STREAMS}
        self.wait(f"copies from both workers {when}", both_copy)
        self.wait(f"full ISRs {when}", has_full_isrs)
        self.goes_on(when)

    def finish(self) -> None:
        """Kills the workers once they have processed all input. No transaction may then stay open."""
        def is_complete() -> bool:
            return all(len(set(map(number, it.records))) >= self.inputs for it in self.readers.values())

        self.wait("an output for each input", is_complete, writes=False)
        for worker in self.workers.values():
            worker.kill()
        for topic in (*APPLICATIONS, "streams-by-key-repartition", STATE_TOPIC, "__consumer_offsets"):
            self.wait(f"the last stable offsets of {topic}", partial(is_stable, self.brokers.addresses, topic), False)

    def verdict(self, name: str) -> str:
        addresses = self.brokers.addresses
        committed, uncommitted = read(addresses, name), read(addresses, name, "read_uncommitted")
        rejected = judge(name, self.inputs, committed, uncommitted)
        assert sorted(self.readers[name].poll()) == committed, f"{name}: a reader saw other outputs during the faults"
        with closing(Consumer(impatient(addresses) | {"group.id": name, "socket.timeout.ms": 60_000})) as consumer:
            offsets = consumer.committed([TopicPartition("input", it) for it in PARTITIONS], LIMIT_SECONDS)
        assert sum(it.offset for it in offsets) == self.inputs, f"{name} would process inputs again: {offsets}"
        states = Counter(it.value[STATE_AT] for it in read(addresses, STATE_TOPIC) if name.encode() in it.key)
        return (f"{self.inputs} inputs with one output each, {states[PREPARE_COMMIT]} commits, "
                f"{states[PREPARE_ABORT]} aborts, {len(uncommitted) - len(committed)} aborted outputs, "
                f"{rejected} doctored results rejected")


def play(binary: str, folder: Path, seconds: float) -> None:
    with network.cluster(binary, folder, configs(SETTINGS)) as brokers, ExitStack() as stack:
        def start(host: int) -> Process:
            options = [f"-Djava.io.tmpdir={folder}", "-Dorg.slf4j.simpleLogger.showDateTime=true"]
            argv = java(*options, "Worker", brokers.addresses, str(host), f"{folder}/state{host}")
            return stack.enter_context(Process(network.inside(host, *argv), folder / f"worker{host}.log"))

        for topic in ("input", *APPLICATIONS):
            brokers.create(topic, len(PARTITIONS))
        story = Story(brokers, {it: start(it) for it in WORKERS})
        story.recovers("at first")
        suffer(story, {host: [it] for host, it in story.workers.items()}, seconds)
        story.finish()
        for name in APPLICATIONS:
            print(f"   {name} | {story.verdict(name)} | held", flush=True)


def run(binary: str, folder: Path) -> None:
    namespaces = ["unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
    subprocess.run(bound([*namespaces, sys.executable, __file__, binary, str(folder)]), check=True)


if __name__ == "__main__":
    logging.basicConfig(filename=f"{sys.argv[2]}/clients.log", level=logging.INFO, format="%(asctime)s %(message)s")
    network.run(lambda: play(sys.argv[1], Path(sys.argv[2]), float(os.environ.get("FAULT_SECONDS", 0))))
