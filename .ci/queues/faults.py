"""Twenty workers of four clients share three partitions, while brokers and workers are killed, paused and cut off.

Each round makes one fault of a broker and one of the workers on a host. The faults last until the group has confirmed
an accept, in each partition, of a job that was written after they began.
"""
import os
import random
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from confluent_kafka import Producer
from harness import network
from harness.clients import PARTITIONS, Writer, impatient
from harness.cluster import NODES, Cluster
from harness.network import HOSTS, WORKERS
from harness.process import LIMIT_SECONDS, Process, bound, held, wait_until
from harness.rounds import suffer
from workers import PROGRAMS, Printed, check_judge, dead_letters, jobs_of, lag, start

GROUP, TOPIC, LETTERS, HTTP_PORT = "workers", "jobs", "dlq.jobs", 8082
CONFIGS = [
    "share.auto.offset.reset=earliest", "share.record.lock.duration.ms=4000", "share.session.timeout.ms=6000",
    "share.heartbeat.interval.ms=1000", f"errors.deadletterqueue.topic.name={LETTERS}",
    "errors.deadletterqueue.copy.record.enable=true",
]
JOBS = ["accept"] * 15 + ["release"] * 3 + ["reject", "poison"]


class Story:
    def __init__(self, brokers: Cluster, workers: dict[int, list[Process]]) -> None:
        self.brokers, self.hosts = brokers, workers
        self.workers = [it for host in workers.values() for it in host]
        self.writer = Writer(brokers.addresses, TOPIC)
        exactly_once = {"enable.idempotence": True, "message.timeout.ms": 0}
        self.writer.producer = Producer(impatient(brokers.addresses) | exactly_once)

    def wait(self, what: str, condition: Callable[[], object], writes: bool = True) -> None:
        """Writes about 50 jobs a second meanwhile."""
        def look() -> object:
            for worker in self.workers:
                worker.check()
            for partition in [*PARTITIONS] * 5 * writes:
                self.writer.send(value=random.choice(JOBS), partition=partition)
            time.sleep(0.25)
            return condition()

        wait_until(what, look, LIMIT_SECONDS)

    def goes_on(self, when: str) -> None:
        # Each partition gets as many jobs, and no record is written twice.
        first = self.writer.sent // len(PARTITIONS)

        def has_confirmed_everywhere() -> bool:
            confirmed = Printed.by(self.workers).counts["confirmed"]
            return len({index for index, offset in confirmed if offset >= first}) == len(PARTITIONS)

        self.wait(f"confirmed accepts {when}", has_confirmed_everywhere)

    def recovers(self, when: str) -> None:
        """Waits for full ISRs, and for a confirmed accept from each program."""
        def confirmed_by(worker: Process) -> int:
            return Printed.by([worker]).total("confirmed")

        def has_confirmed_more(worker: Process, before: int) -> bool:
            return confirmed_by(worker) > before

        conditions = {it.log.stem: partial(has_confirmed_more, it, confirmed_by(it)) for it in self.workers}
        self.wait(f"three brokers {when}", self.brokers.is_ready)
        for name, condition in conditions.items():
            if not condition():
                self.wait(f"an accept of {name} {when}", condition)
        self.wait(f"full ISRs {when}", lambda: self.brokers.has_settled(TOPIC, LETTERS, "__consumer_offsets"))

    def verdict(self) -> str:
        addresses = self.brokers.addresses
        self.writer.flush()
        self.wait("the last job", lambda: lag(self.brokers.binary, addresses, GROUP) == 0, writes=False)
        jobs, printed, letters = jobs_of(self.writer), Printed.by(self.workers), dead_letters(addresses, LETTERS)
        assert (found := printed.fault(jobs, letters)) is None, found
        return (f"{len(jobs)} jobs, {printed.total('got')} deliveries, {printed.total('confirmed')} confirmed accepts, "
                f"{len(dict(letters))} dead letters, {len(letters) - len(dict(letters))} of them twice")


def play(binary: str, folder: Path, seconds: float) -> None:
    brokers = network.cluster(binary, folder, [f"--config=offsets.topic.num.partitions={len(PARTITIONS)}"])
    urls = [f"http://{HOSTS[it]}:{HTTP_PORT}" for it in NODES]
    for broker, url in zip(brokers.brokers.values(), urls, strict=True):
        broker.options.append(f"--listener={url}")
    commands = {name: [*argv, brokers.addresses, GROUP, TOPIC, "3"] for name, argv in PROGRAMS.items()}
    commands["http"] = [*PROGRAMS["confluent-kafka"], ",".join(urls), GROUP, TOPIC, "1"]
    with brokers, ExitStack() as stack:
        for topic in TOPIC, LETTERS:
            brokers.create(topic, len(PARTITIONS))
        brokers.seedlog("group", "config", GROUP, *CONFIGS)
        story = Story(brokers, {
            host: [stack.enter_context(start(network.inside(host, *argv), folder / f"{name}-{host}.log"))
                   for name, argv in commands.items()]
            for host in WORKERS
        })
        story.recovers("at first")
        suffer(story, story.hosts, seconds)
        held(story.verdict())


def run(binary: str, folder: Path) -> None:
    check_judge()
    namespaces = ["unshare", "--net", "--mount", "--pid", "--kill-child", "--mount-proc"]
    subprocess.run(bound([*namespaces, sys.executable, __file__, binary, str(folder)]), check=True)


if __name__ == "__main__":
    network.run(lambda: play(sys.argv[1], Path(sys.argv[2]), float(os.environ.get("FAULT_SECONDS", 0))))
