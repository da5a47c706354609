"""Starts one or three processes of Seedlog or of Kafka for a benchmark, and reads what they cost."""

import contextlib
import json
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from enum import Enum
from pathlib import Path

from checkout import HERE, TARGET
from harness import jvm
from harness.broker import dev
from harness.cluster import NODES, Cluster, create_topic
from harness.process import LIMIT_SECONDS, Process, cpu_seconds, free_port, resident_bytes, wait_until

KAFKA_VERSION = "4.3.0"
POM = f"""<project>
  <modelVersion>4.0.0</modelVersion>
  <groupId>seedlog</groupId><artifactId>compare</artifactId><version>0</version>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId><artifactId>kafka_2.13</artifactId><version>{KAFKA_VERSION}</version>
    </dependency>
    <dependency><groupId>org.slf4j</groupId><artifactId>slf4j-simple</artifactId><version>1.7.36</version></dependency>
  </dependencies>
</project>
"""
# The heap and the collector that Kafka's own start script chooses.
JVM_OPTIONS = [
    "-Xms1G",
    "-Xmx1G",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-XX:MaxInlineLevel=15",
    "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
]
KAFKA_REPLICATED = {
    "min.insync.replicas": 2,
    "offsets.topic.replication.factor": 3,
    "transaction.state.log.replication.factor": 3,
    "transaction.state.log.min.isr": 2,
    "share.coordinator.state.topic.replication.factor": 3,
    "share.coordinator.state.topic.min.isr": 2,
}
# Kafka is warm when so many rounds in a row have not lowered any cost by this factor.
STEADY_ROUNDS, STEADY_GAIN = 3, 1.05


class Kind(Enum):
    SEEDLOG = "Seedlog"
    KAFKA = "Kafka"


@dataclass(frozen=True)
class Subject:
    name: str
    kind: Kind
    # A binary, or the directory of Kafka's jars.
    path: Path


def run(*command: object) -> str:
    """Returns the command's output, or exits with its error."""
    words = [str(word) for word in command]
    try:
        done = subprocess.run(words, capture_output=True, text=True)
    except OSError as error:
        sys.exit(f"cannot run {words[0]}: {error.strerror}")
    if done.returncode != 0:
        sys.exit(f"{' '.join(words)} failed:\n{done.stdout}{done.stderr}")
    return done.stdout


def find_kafka(directory: Path | None) -> Path:
    """Returns the directory of Kafka's jars. Without a directory, Maven downloads them once."""
    if directory is not None:
        for jars in directory / "libs", directory:
            if any(jars.glob("kafka_*.jar")):
                return jars
        sys.exit(f"{directory} has no kafka_*.jar, and neither has its libs")
    home = TARGET / "kafka"
    done = home / f"downloaded-{KAFKA_VERSION}"
    if not done.exists():
        print(f"Getting Kafka {KAFKA_VERSION} with Maven", file=sys.stderr)
        home.mkdir(exist_ok=True)
        for stale in home.glob("libs/*.jar"):
            stale.unlink()
        (home / "pom.xml").write_text(POM)
        run("mvn", "-q", "-B", "-f", home / "pom.xml", "dependency:copy-dependencies", "-DoutputDirectory=libs")
        done.touch()
    return home / "libs"


def build_client(directory: Path) -> Path:
    client = directory / "compare-client"
    run("cc", "-std=gnu23", "-O2", "-pthread", HERE / "compare.c", "-o", client, "-lrdkafka")
    return client


@dataclass(frozen=True)
class Mixed:
    """The result of `seedlog bench mixed`."""

    records_per_second: float
    # The brokers' CPU time, which includes accepting the load's connections.
    cpu_us_per_record: float
    end_to_end_ms: dict[str, float]
    has_kept_rate: bool


@dataclass(frozen=True)
class Running:
    """The processes of a subject."""

    subject: Subject
    pids: list[int]
    addresses: str
    folder: Path
    # Only a single Seedlog serves its metrics.
    metrics_port: int | None

    def bytes_read(self) -> int:
        """The bytes that the processes have made the disk read."""
        counts = (Path(f"/proc/{pid}/io").read_text() for pid in self.pids)
        return sum(int(it.split("\nread_bytes:")[1].split()[0]) for it in counts)

    def cpu_seconds(self) -> float:
        return sum(cpu_seconds(pid) for pid in self.pids)

    def resident_mib(self) -> float:
        return sum(resident_bytes(pid) for pid in self.pids) / 2**20

    def mixed(self, tool: Path, seconds: float, rate: int | None = None) -> Mixed:
        """Runs `seedlog bench mixed` at this many records a second, or as fast as possible."""
        flags = [f"--replication-factor={len(self.pids)}", f"--duration={seconds * 1000:.0f}ms", "--format=json"]
        if rate is not None:
            flags.append(f"--rate={rate}")
        before = self.cpu_seconds()
        result = json.loads(run(tool, "bench", "mixed", "-b", self.addresses, *flags))
        return Mixed(
            records_per_second=result["records_per_second"],
            cpu_us_per_record=(self.cpu_seconds() - before) * 1e6 / result["records"],
            end_to_end_ms=result["end_to_end_ms"],
            has_kept_rate=result.get("rate_kept", True),
        )

    def create_topic(self, tool: Path, topic: str, partitions: int) -> None:
        if len(self.pids) == 1:
            run(tool, "topic", "create", topic, f"--partitions={partitions}", "-b", self.addresses)
        else:
            create_topic(tool, self.addresses, topic, partitions, LIMIT_SECONDS)


def warm_up(subject: Subject, seconds: float, one_round: Callable[[], Sequence[float]]) -> bool:
    """Runs one round, which returns its costs. Kafka repeats it for at most `seconds`, until no cost falls any more.

    Returns whether the subject is steady.
    """
    began = time.monotonic()
    rounds = [one_round()]
    while subject.kind is Kind.KAFKA:
        series = zip(*rounds, strict=True)
        if len(rounds) > STEADY_ROUNDS and all(min(it[:-STEADY_ROUNDS]) <= STEADY_GAIN * min(it) for it in series):
            break
        if (time.monotonic() - began) * (len(rounds) + 1) / len(rounds) > seconds:
            return False
        rounds.append(one_round())
    return True


def wait_for_port(process: Process, port: int) -> None:
    def accepts() -> bool:
        process.check()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    wait_until(f"the port {port} of {process.binary}", accepts, LIMIT_SECONDS)


def kafka(jars: Path, folder: Path, settings: Mapping[str, object]) -> Process:
    folder.mkdir(exist_ok=True)
    return jvm.kafka(["java", *JVM_OPTIONS, "-cp", f"{jars}/*"], folder, settings)


def kafka_nodes(jars: Path, folder: Path, replicas: int) -> dict[int, Process]:
    ports = {node: free_port() for node in NODES[:replicas]}
    controllers = {node: f"127.0.0.1:{free_port()}" for node in ports}
    settings = {} if replicas == 1 else KAFKA_REPLICATED
    return {
        port: kafka(jars, folder / str(node), {**jvm.listeners(node, f"127.0.0.1:{port}", controllers), **settings})
        for node, port in ports.items()
    }


def nodes(subject: Subject, folder: Path, replicas: int, metrics_port: int | None) -> Mapping[int, Process]:
    """The subject's processes, by the port that each opens."""
    if subject.kind is Kind.KAFKA:
        return kafka_nodes(subject.path, folder, replicas)
    if replicas == 1:
        broker = dev(subject.path, folder, f"--metrics-port={metrics_port}")
        return {broker.port: broker}
    return {it.port: it for it in Cluster(subject.path, folder, is_bare=True).brokers.values()}


@contextlib.contextmanager
def started(subject: Subject, parent: Path, replicas: int = 3) -> Iterator[Running]:
    """Runs a process for each replica on an empty data directory."""
    with tempfile.TemporaryDirectory(prefix="subject-", dir=parent) as name, contextlib.ExitStack() as stack:
        metrics_port = free_port() if subject.kind is Kind.SEEDLOG and replicas == 1 else None
        processes = nodes(subject, Path(name), replicas, metrics_port)
        # A broker may open its port only when a quorum runs, so all start before the first wait.
        for process in processes.values():
            stack.push(process).start()
        for port, process in processes.items():
            wait_for_port(process, port)
        addresses = ",".join(f"127.0.0.1:{port}" for port in processes)
        yield Running(subject, [it.process.pid for it in processes.values()], addresses, Path(name), metrics_port)
