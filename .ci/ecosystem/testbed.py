"""What every story has: three brokers, a folder, the tools' processes, and clients that write and read records."""

import logging
import os
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TypeVar

import faults
from broker import wait_until
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Message, Producer, TopicPartition
from moving import Cluster
from recipes import ROOT, properties, recipe

T = TypeVar("T")

TOOLS = ROOT / "target/ecosystem"
JARS = TOOLS / "jars"
PARTITIONS = range(3)
SESSION_MS = 10_000
# These JVMs live for a minute, too short to earn back what their optimising compiler costs.
JAVA = ["java", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto", "-Xms128m", "-Xmx384m"]
# The tools get none of the caller's credentials or proxies.
ENVIRONMENT = {"PATH": os.environ["PATH"], "LC_ALL": "C.UTF-8", "AWS_EC2_METADATA_DISABLED": "true"}


def client(address: str, **settings: object) -> dict[str, Any]:
    dotted = {name.replace("_", "."): value for name, value in settings.items()}
    return {"bootstrap.servers": address, "logger": logging.getLogger("clients"), **dotted}


class Testbed:
    def __init__(self, binary: str, folder: Path) -> None:
        self.folder = folder
        # As the migration guide asks. It also shows that each tool creates its own topics.
        self.brokers = faults.found(binary, str(folder), ["--config", "auto.create.topics.enable=false"])
        self.address = ",".join(it.addr for it in self.brokers)
        self.tools: dict[str, subprocess.Popen[bytes]] = {}

    def create(self, topic: str) -> None:
        faults.create(self.brokers[0], topic, len(PARTITIONS))

    def write_config(self, name: str, replacements: dict[str, str], timers: dict[str, object]) -> str:
        """Writes a recipe's file for these brokers, with more properties at its end. Returns the file's path."""
        brokers = {"seedlog-1:9092,seedlog-2:9092,seedlog-3:9092": self.address}
        (self.folder / name).write_text(recipe(name, brokers | replacements) + properties(timers))
        return str(self.folder / name)

    def start(self, name: str, argv: list[str], **variables: str) -> None:
        with open(self.folder / f"{name}.log", "ab") as log:
            environment = ENVIRONMENT | {"HOME": str(self.folder)} | variables
            self.tools[name] = subprocess.Popen(
                argv, cwd=self.folder, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log
            )

    def start_java(self, name: str, jars: str, *arguments: str, **variables: str) -> None:
        options = [f"-Djava.io.tmpdir={self.folder}", "-Dorg.slf4j.simpleLogger.showDateTime=true"]
        self.start(name, [*JAVA, *options, "-cp", f"{JARS / jars}/*:.", *arguments], **variables)

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text(errors="replace")

    def finish(self, name: str) -> None:
        """Waits for a tool that ends by itself."""
        code = self.tools[name].wait(120)
        assert code == 0, f"{name} ended with {code}"
        del self.tools[name]

    def kill(self, name: str) -> None:
        self.tools[name].kill()
        self.tools.pop(name).wait()

    def kill_coordinator(self, group: str, topic: str) -> None:
        """Kills the group's coordinator for good, at a time when it also leads a partition of the topic."""
        victim = Cluster(self.brokers, group).coordinator()
        leads = f"broker {victim.node} leads a partition of {topic}"
        self.wait(leads, lambda: any(leader == victim.node for leader, *_ in victim.partitions(topic)))
        victim.stop(signal.SIGKILL)
        self.brokers.remove(victim)

    def wait(self, what: str, condition: Callable[[], T | None]) -> T:
        """The condition's first true value. Fails at once if a tool or a broker ends meanwhile."""

        def look() -> T | None:
            brokers = {f"broker {it.node}": it.process for it in self.brokers}
            for name, process in (self.tools | brokers).items():
                assert process.poll() is None, f"{name} ended with {process.returncode} before: {what}"
            if not (value := condition()):
                time.sleep(0.2)
            return value

        logging.info("waiting for: %s", what)
        value: T = wait_until(what, look, 120)
        return value

    def close(self) -> None:
        for process in [*self.tools.values(), *(it.process for it in self.brokers)]:
            process.kill()
            process.wait()


@contextmanager
def repeating(step: Callable[[], None], per_second: int) -> Iterator[None]:
    """Repeats the step in the background while the block runs."""
    over = threading.Event()
    errors: list[Exception] = []

    def repeat() -> None:
        try:
            while not over.wait(1 / per_second):
                step()
        except Exception as error:
            errors.append(error)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()
        if errors:
            raise errors[0]


class Writer:
    """An idempotent producer that keeps what the brokers acknowledged."""

    def __init__(self, address: str, topic: str) -> None:
        self.producer = Producer(client(address, enable_idempotence=True))
        self.topic = topic
        self.sent = 0
        self.acknowledged: list[Message] = []

    def send(self, **record: Any) -> None:
        self.producer.produce(self.topic, on_delivery=self.delivered, **record)
        self.sent += 1
        self.producer.poll(0)

    def delivered(self, error: object, record: Message) -> None:
        assert error is None, f"a write to {self.topic} failed: {error}"
        self.acknowledged.append(record)

    def flush(self) -> None:
        assert self.producer.flush(120) == 0, f"writes to {self.topic} are not acknowledged"


class Reader:
    """Follows a topic from its start, outside any group."""

    def __init__(self, address: str, topic: str) -> None:
        self.consumer = Consumer(client(address, group_id="reader", enable_auto_commit=False))
        self.consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in PARTITIONS])
        self.seen: list[Message] = []

    def records(self) -> list[Message]:
        self.seen += [it for it in self.consumer.consume(100_000, 0.05) if not it.error()]
        return self.seen

    def await_more(self, bed: Testbed, count: int, when: str) -> None:
        wanted = len(self.records()) + count
        bed.wait(f"{count} more records {when}", lambda: len(self.records()) >= wanted)


class Offsets:
    """Looks up a group's offsets without joining the group. An answer is None while the brokers fail over."""

    def __init__(self, address: str, group: str) -> None:
        self.consumer = Consumer(client(address, group_id=group, enable_auto_commit=False))

    def committed(self, topic: str) -> list[int] | None:
        try:
            found = self.consumer.committed([TopicPartition(topic, it) for it in PARTITIONS], 5)
        except KafkaException:
            return None
        return [it.offset for it in found] if all(it.offset >= 0 for it in found) else None

    def watermarks(self, topic: str) -> list[tuple[int, int]] | None:
        try:
            found = [self.consumer.get_watermark_offsets(TopicPartition(topic, it), 5) for it in PARTITIONS]
        except KafkaException:
            return None
        return found if all(found) else None

    def has_no_lag(self, topic: str) -> bool:
        watermarks = self.watermarks(topic)
        return watermarks is not None and self.committed(topic) == [end for _, end in watermarks]


def by_partition(records: Iterable[Message]) -> list[list[Message]]:
    partitions: list[list[Message]] = [[] for _ in PARTITIONS]
    for record in records:
        partitions[record.partition() or 0].append(record)
    return partitions
