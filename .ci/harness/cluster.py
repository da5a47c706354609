"""A cluster with one process for each broker."""
import os
import signal
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from harness.broker import Broker, Partition, server
from harness.process import attempt, free_port, output, wait_until

NODES = (1, 2, 3)
LOOPBACK = "127.0.0.1"


def is_settled(partition: Partition) -> bool:
    """Whether the ISR is full, and the preferred replica leads."""
    return len(partition.isr) == len(NODES) and str(partition.leader) == partition.replicas[0]


def write_key(folder: Path) -> str:
    """Writes a new cluster key, and returns the option that names it."""
    (folder / "key").touch(0o600)
    (folder / "key").write_text(os.urandom(32).hex())
    return f"--cluster-key-file={folder}/key"


def create_topic(binary: str | Path, addresses: str, topic: str, partitions: int, limit: float = 60) -> None:
    """Creates a topic with three replicas, once all brokers have registered. They may be Kafka's."""
    argv = [str(binary), "topic", "create", topic, f"--partitions={partitions}", "--replication-factor=3"]

    def exists() -> bool:
        done = attempt([*argv, "-b", addresses])
        # An attempt that an election has interrupted may still have created the topic.
        if done.returncode == 0 or "TOPIC_ALREADY_EXISTS" in done.stderr:
            return True
        print(f"   {topic} is not created yet: {done.stderr.strip()}", file=sys.stderr)
        time.sleep(0.2)
        return False

    wait_until(f"the topic {topic}", exists, limit)


class Cluster:
    """A voter on each of `hosts`. `with` starts and kills them, and prints the ends of their logs after a failure.

    The brokers share a key, broker N has N shards, and a new group does not wait for members. If `is_bare`, they have
    Seedlog's defaults instead.
    """

    def __init__(self, binary: str | Path, folder: Path, options: Sequence[str] = (),
                 hosts: Mapping[int, str] | None = None, is_bare: bool = False) -> None:
        folder.mkdir(exist_ok=True)
        hosts = hosts or dict.fromkeys(NODES, LOOPBACK)
        self.binary, self.folder, self.is_bare = os.path.abspath(binary), folder, is_bare
        self.peers = {node: f"{host}:{free_port()}" for node, host in hosts.items()}
        voters = ",".join(f"{node}@{peer}" for node, peer in self.peers.items())
        self.options = [f"--cluster-id={folder}", f"--voters={voters}", *options]
        if not is_bare:
            self.options += [write_key(folder), "--config=group.initial.rebalance.delay.ms=0"]
        self.brokers: dict[int, Broker] = {}
        self.addresses = ",".join(self.add(node, host).addr for node, host in hosts.items())

    def __enter__(self) -> Cluster:
        try:
            self.start()
        except BaseException as failure:
            self.__exit__(failure)
            raise
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        for broker in self.brokers.values():
            broker.__exit__(failure)

    def add(self, node: int, host: str = LOOPBACK) -> Broker:
        """Prepares a broker, and does not start it. One that is added later is an observer."""
        addr, peer = f"{host}:{free_port()}", self.peers.get(node) or f"{host}:{free_port()}"
        own = [f"--node-id={node}", f"--listen={addr}", f"--peer-listen={peer}"]
        own += [] if self.is_bare else [f"--shards={node}"]
        self.brokers[node] = server(self.binary, self.folder / str(node), addr, *own, *self.options)
        return self.brokers[node]

    def start(self) -> None:
        for broker in self.brokers.values():
            broker.start()
        wait_until("ready brokers", self.is_ready)

    def stop(self, sig: signal.Signals) -> None:
        for broker in self.brokers.values():
            broker.stop(sig)

    def is_ready(self) -> bool:
        # Each broker is asked, so that one that has ended fails the wait at once.
        return all([it.is_ready() for it in self.brokers.values()])

    def seedlog(self, *words: str) -> str:
        """Runs a command of the command line, which must succeed."""
        return output([self.binary, *words, "-b", self.addresses])

    def create(self, topic: str, partitions: int) -> None:
        create_topic(self.binary, self.addresses, topic, partitions)

    def has_settled(self, *topics: str) -> bool:
        """Whether all partitions are settled, as the first broker sees them."""
        views = [self.brokers[min(self.brokers)].partitions(it) for it in topics]
        return all(views) and all(is_settled(it) for view in views for it in view)

    def leader(self, topic: str) -> int:
        """The leader of the topic's first partition, once all brokers agree that it is settled."""
        def agreed() -> Partition | None:
            rows = [row for it in self.brokers.values() if it.is_ready() for row in it.partitions(topic)[:1]]
            return rows[0] if rows and rows == rows[:1] * len(NODES) and is_settled(rows[0]) else None

        return wait_until(f"a full ISR of {topic}", agreed).leader
