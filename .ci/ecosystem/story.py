"""What every story has: three brokers, a folder, the tools' processes, and clients that write and read records."""

import logging
import os
import signal
import time
from collections.abc import Callable, Iterable
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaException, Message, TopicPartition
from harness import ROOT
from harness.broker import Broker
from harness.clients import client
from harness.cluster import Cluster
from harness.jvm import java, properties
from harness.process import Process, wait_until
from harness.recipes import recipe
from harness.wire import Connection

TOOLS = ROOT / "target/ecosystem"
JARS = TOOLS / "jars"
PARTITIONS = range(3)
SESSION_MS = 10_000
# The tools get none of the caller's credentials or proxies.
ENVIRONMENT = {"PATH": os.environ["PATH"], "LC_ALL": "C.UTF-8", "AWS_EC2_METADATA_DISABLED": "true"}


class Story:
    def __init__(self, binary: str, folder: Path) -> None:
        self.folder = folder
        # This shows that each tool creates its own topics.
        self.cluster = Cluster(binary, folder, ["--config=auto.create.topics.enable=false"])
        self.brokers, self.address = self.cluster.brokers, self.cluster.addresses
        self.tools: dict[str, Process] = {}

    def create(self, topic: str) -> None:
        self.cluster.create(topic, len(PARTITIONS))

    def living(self) -> Broker:
        return self.brokers[min(self.brokers)]

    def write_config(self, name: str, replacements: dict[str, str], timers: dict[str, object]) -> str:
        """Writes a recipe's file for these brokers, with more properties at its end. Returns the file's path."""
        brokers = {"seedlog-1:9092,seedlog-2:9092,seedlog-3:9092": self.address}
        (self.folder / name).write_text(recipe(name, brokers | replacements) + properties(timers))
        return str(self.folder / name)

    def adopt(self, name: str, tool: Process, **variables: str) -> None:
        """Starts a tool in the story's folder."""
        tool.popen = {"cwd": self.folder, "env": ENVIRONMENT | {"HOME": str(self.folder)} | variables}
        tool.start()
        self.tools[name] = tool

    def start(self, name: str, argv: list[str], **variables: str) -> None:
        self.adopt(name, Process(argv, self.folder / f"{name}.log"), **variables)

    def java(self, jars: str, *arguments: str) -> list[str]:
        logs = [f"-Dorg.slf4j.simpleLogger.{it}" for it in ("defaultLogLevel=info", "showDateTime=true")]
        return java(f"{JARS / jars}/*:.", "-Xms128m", "-Xmx384m", f"-Djava.io.tmpdir={self.folder}", *logs, *arguments)

    def start_java(self, name: str, jars: str, *arguments: str, **variables: str) -> None:
        self.start(name, self.java(jars, *arguments), **variables)

    def finish(self, name: str) -> None:
        """Waits for a tool that ends by itself."""
        code = self.tools[name].process.wait(120)
        assert code == 0, f"{name} ended with {code}"
        del self.tools[name]

    def kill(self, name: str) -> None:
        self.tools.pop(name).kill()

    def kill_coordinator(self, group: str, topic: str) -> None:
        """Kills the group's coordinator for good, at a time when it also leads a partition of the topic."""
        with Connection(self.living().port) as connection:
            node = wait_until("a coordinator", lambda: connection.coordinator(group))
        leads = f"broker {node} leads a partition of {topic}"
        self.wait(leads, lambda: any(it.leader == node for it in self.brokers[node].partitions(topic)))
        self.brokers.pop(node).stop(signal.SIGKILL)

    def wait[T](self, what: str, condition: Callable[[], T | None]) -> T:
        """The condition's first true value. Fails at once if a tool or a broker ends meanwhile."""

        def look() -> T | None:
            for process in [*self.tools.values(), *self.brokers.values()]:
                process.check()
            if not (value := condition()):
                time.sleep(0.2)
            return value

        logging.info("waiting for: %s", what)
        return wait_until(what, look, 120)

    def close(self) -> None:
        for process in [*self.tools.values(), *self.brokers.values()]:
            process.kill()


class Reader:
    """Follows a topic from its start, outside any group."""

    def __init__(self, address: str, topic: str) -> None:
        self.consumer = Consumer(client(address, group_id="reader", enable_auto_commit=False))
        self.consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in PARTITIONS])
        self.seen: list[Message] = []

    def records(self) -> list[Message]:
        self.seen += [it for it in self.consumer.consume(100_000, 0.05) if not it.error()]
        return self.seen

    def await_more(self, story: Story, count: int, when: str) -> None:
        wanted = len(self.records()) + count
        story.wait(f"{count} more records {when}", lambda: len(self.records()) >= wanted)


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
