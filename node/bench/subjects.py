"""Starts three processes of Seedlog, of the bound or of Kafka for a benchmark, and reads what they cost."""

import contextlib
import os
import re
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

from compare import HERE, START_SECONDS, accepts, kafka_command, resident_mib, run, serving
from overhead import cpu_seconds

NODES = (1, 2, 3)


class Kind(Enum):
    SEEDLOG = "Seedlog"
    BOUND = "bound"
    KAFKA = "Kafka"


@dataclass(frozen=True)
class Subject:
    name: str
    kind: Kind
    # A binary, or the directory of Kafka's jars.
    path: Path


class SlowSync:
    """Builds slow_sync.c, and controls it in every process that was started with `prefix`."""

    def __init__(self, folder: Path) -> None:
        library, self.file = folder / "slow_sync.so", folder / "slow_sync"
        run("cc", "-O2", "-shared", "-fPIC", HERE / "slow_sync.c", "-o", library)
        self.file.write_bytes(bytes(16))
        self.prefix = ["env", f"LD_PRELOAD={library}", f"SLOW_SYNC={self.file}"]

    def set(self, milliseconds: int) -> None:
        """Sets the least duration of a sync, and resets the count."""
        # Truncating the file would crash the processes that map it.
        with self.file.open("r+b") as file:
            file.write(struct.pack("qq", milliseconds * 1_000_000, 0))

    def count(self) -> int:
        return int(struct.unpack("qq", self.file.read_bytes())[1])


@dataclass(frozen=True)
class Cluster:
    subject: Subject
    pids: list[int]
    addresses: str
    folder: Path

    def cpu_seconds(self) -> float:
        return sum(cpu_seconds(pid) for pid in self.pids)

    def resident_mib(self) -> float:
        return sum(resident_mib(pid) for pid in self.pids)

    def switches(self) -> dict[Path, int]:
        """The voluntary and involuntary context switches of each living thread."""
        counts = {}
        for pid in self.pids:
            for status in Path(f"/proc/{pid}/task").glob("*/status"):
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                    counts[status] = sum(map(int, re.findall(r"ctxt_switches:\s+(\d+)", status.read_text())))
        return counts

    def flushes(self) -> int:
        """The flushes that the data's disk has completed, for any process."""
        number = self.folder.stat().st_dev
        device = Path(f"/sys/dev/block/{os.major(number)}:{os.minor(number)}").resolve()
        if not device.exists():
            sys.exit(f"cannot count flushes: {self.folder} is not on a block device")
        # The kernel counts flushes only for a whole disk.
        disk = device.parent if (device / "partition").exists() else device
        return int((disk / "stat").read_text().split()[15])

    def create_topic(self, tool: Path, topic: str, partitions: int) -> None:
        """Tries until all three brokers have registered. In the bound every topic exists."""
        command = [str(tool), "topic", "create", topic, f"--partitions={partitions}", "--replication-factor=3"]
        deadline = time.monotonic() + START_SECONDS
        while self.subject.kind is not Kind.BOUND:
            done = subprocess.run([*command, "-b", self.addresses], capture_output=True, text=True)
            # An attempt that timed out may still have created the topic.
            if done.returncode == 0 or "already exists" in done.stderr:
                return
            if time.monotonic() > deadline:
                sys.exit(f"{self.subject.name} does not create the topic {topic}:\n{done.stderr}")
            time.sleep(0.2)


def ports_of_nodes() -> tuple[dict[int, int], dict[int, int]]:
    """A free port for each node's clients, and one for its peers."""
    with contextlib.ExitStack() as stack:
        clients, peers = (
            {node: stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for node in NODES}
            for _ in range(2)
        )
        return clients, peers


def node_command(subject: Subject, node: int, home: Path, clients: dict[int, int], peers: dict[int, int]) -> list[str]:
    voters = ",".join(f"{it}@127.0.0.1:{port}" for it, port in peers.items())
    if subject.kind is Kind.KAFKA:
        overrides = f"node.id={node}\ncontroller.quorum.voters={voters}\nmin.insync.replicas=2\n"
        overrides += "offsets.topic.replication.factor=3\n"
        overrides += "transaction.state.log.replication.factor=3\ntransaction.state.log.min.isr=2\n"
        return kafka_command(subject.path, home, clients[node], peers[node], overrides)
    if subject.kind is Kind.SEEDLOG:
        flags = [f"--listen=127.0.0.1:{clients[node]}", f"--peer-listen=127.0.0.1:{peers[node]}", f"--voters={voters}"]
        flags += [f"--node-id={node}", f"--data={home}/data", "--cluster-id=bench", "--format-if-empty"]
        return [str(subject.path), "start", *flags]
    flags = ["--port", str(clients[node]), "--data", f"{home}/data"]
    if node != NODES[0]:
        return [str(subject.path), "follow", *flags]
    return [str(subject.path), "lead", *flags, "--followers", ",".join(f"127.0.0.1:{clients[it]}" for it in NODES[1:])]


@contextlib.contextmanager
def started(subject: Subject, parent: Path, prefix: list[str]) -> Iterator[Cluster]:
    """Runs the three processes on empty data directories, each with `prefix` before its command."""
    clients, peers = ports_of_nodes()
    with tempfile.TemporaryDirectory(dir=parent) as name, contextlib.ExitStack() as stack:
        pids, logs = [], [Path(name, str(node), "log") for node in NODES]
        for node, log in zip(NODES, logs, strict=True):
            log.parent.mkdir()
            command = [*prefix, *node_command(subject, node, log.parent, clients, peers)]
            # A broker may open its clients' port only when a quorum runs.
            port = clients[node] if subject.kind is Kind.BOUND else peers[node]
            pids.append(stack.enter_context(serving(subject.name, command, log, port)))
        ports = [clients[NODES[0]]] if subject.kind is Kind.BOUND else list(clients.values())
        try:
            deadline = time.monotonic() + START_SECONDS
            while not all(map(accepts, ports)):
                if time.monotonic() > deadline:
                    sys.exit(f"{subject.name} does not open its ports for clients")
                time.sleep(0.05)
            yield Cluster(subject, pids, ",".join(f"127.0.0.1:{port}" for port in ports), Path(name))
        except SystemExit:
            for log in logs:
                print(f"The end of node {log.parent.name}'s log:\n{log.read_text()[-1000:]}", file=sys.stderr)
            raise
