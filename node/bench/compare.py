"""Runs Seedlog and Apache Kafka in turn under the same librdkafka client, and prints the table of docs/benchmarks.md.

Needs a C compiler and librdkafka's headers. Kafka needs Java 17, and Maven unless --kafka names its jars.
Both brokers keep their data in a temporary directory under target/, so they use the disk of this checkout.
"""

import argparse
import contextlib
import os
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARGET = HERE.parent.parent / "target"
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
START_SECONDS = 180

RATE, CPU, MEMORY, P50, P99 = "MB/s", "CPU s/GB", "memory, MiB", "ack p50, ms", "ack p99, ms"


@dataclass(frozen=True)
class Load:
    """One run of the client, and the measures of it that the table shows."""

    title: str
    mode: str
    topic: str
    size: int
    records: int
    measures: tuple[str, ...]
    partitions: int = 6
    # For the mode "latency": records a second, and linger.ms.
    pace: tuple[int, ...] = ()


LOADS = [
    # The first load warms up the JVM.
    Load("Warm-up", "produce", "warm-up", 1024, 700_000, ()),
    Load("Produce 1 KiB", "produce", "large", 1024, 1_500_000, (RATE, CPU, MEMORY)),
    Load("Produce 100 B", "produce", "small", 100, 5_000_000, (RATE, CPU)),
    Load("Consume 1 KiB", "consume", "large", 1024, 1_200_000, (RATE, CPU)),
    Load("Consume 1 KiB again", "consume", "large", 1024, 1_200_000, (RATE, CPU)),
    Load("Consume 100 B", "consume", "small", 100, 4_000_000, (RATE, MEMORY)),
    Load("500 records/s", "latency", "slow", 100, 4_000, (P50, P99), partitions=1, pace=(500, 0)),
    Load("10 MB/s", "latency", "steady", 1024, 120_000, (P50, P99), pace=(10_000, 5)),
]

# Each run's value, by load and measure.
Results = dict[tuple[str, str], list[float]]


@dataclass(frozen=True)
class Broker:
    """A build of Seedlog, or Kafka if `jars` is set. `binary` creates the topics of either."""

    name: str
    binary: Path
    jars: Path | None = None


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
    run("cc", "-O2", "-pthread", HERE / "compare.c", "-o", client, "-lrdkafka")
    return client


def free_ports() -> tuple[int, int]:
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        return first.getsockname()[1], second.getsockname()[1]


def kafka_command(jars: Path, directory: Path, port: int, controller_port: int, overrides: str = "") -> list[str]:
    """Formats a data directory for one combined broker and controller, and returns the command that starts it.

    The lines of `overrides` come last in its properties, so they win.
    """
    properties = directory / "server.properties"
    properties.write_text(
        "process.roles=broker,controller\n"
        "node.id=1\n"
        f"controller.quorum.voters=1@127.0.0.1:{controller_port}\n"
        f"listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}\n"
        "controller.listener.names=CONTROLLER\n"
        f"log.dirs={directory / 'data'}\n"
        "offsets.topic.replication.factor=1\n"
        "transaction.state.log.replication.factor=1\n"
        "transaction.state.log.min.isr=1\n"
        f"{overrides}"
    )
    java = ["java", *JVM_OPTIONS, "-cp", f"{jars}/*"]
    run(*java, "kafka.tools.StorageTool", "format", "-t", "c2VlZGxvZy1iZW5jaC0xNg", "-c", properties)
    return [*java, "kafka.Kafka", str(properties)]


def accepts(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def serving(name: str, command: list[str], log: Path, port: int) -> Iterator[int]:
    """Runs a broker's command, and yields its process id once the port accepts connections."""
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            deadline = time.monotonic() + START_SECONDS
            while not accepts(port):
                if process.poll() is not None or time.monotonic() > deadline:
                    sys.exit(f"{name} does not start:\n{log.read_text()}")
                time.sleep(0.05)
            yield process.pid
        finally:
            process.kill()


@contextlib.contextmanager
def started(broker: Broker) -> Iterator[tuple[int, str]]:
    """Runs the broker on an empty data directory, and yields its process id and address."""
    port, controller_port = free_ports()
    with tempfile.TemporaryDirectory(prefix="compare-", dir=TARGET) as name:
        directory = Path(name)
        if broker.jars is None:
            command = [str(broker.binary), "dev", "--port", str(port), "--data", str(directory / "data")]
        else:
            command = kafka_command(broker.jars, directory, port, controller_port)
        with serving(broker.name, command, directory / "log", port) as pid:
            yield pid, f"127.0.0.1:{port}"


def cpu_seconds(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def resident_mib(pid: int) -> float:
    return int(re.findall(r"VmRSS:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


def measure(broker: Broker, client: Path, divisor: int, results: Results) -> None:
    """Puts every load on a fresh broker, with its records divided by `divisor`, and adds the values to `results`."""
    with started(broker) as (pid, address):
        for topic, partitions in {load.topic: load.partitions for load in LOADS}.items():
            run(broker.binary, "topic", "create", topic, "--partitions", partitions, "-b", address)
        for load in LOADS:
            records, cpu_before = load.records // divisor, cpu_seconds(pid)
            output = run(client, load.mode, address, load.topic, load.partitions, load.size, records, *load.pace)
            numbers, gigabytes = [float(word) for word in output.split()], records * load.size / 1e9
            values = {CPU: (cpu_seconds(pid) - cpu_before) / gigabytes, MEMORY: resident_mib(pid)}
            if load.mode == "latency":
                values[P50], values[P99] = numbers
            else:
                values[RATE] = 1000 * gigabytes / numbers[0]
            for name in load.measures:
                results[load.title, name].append(values[name])


def figure(value: float) -> str:
    return f"{value:.0f}" if value >= 10 else f"{value:.2f}"


def print_table(first: str, second: str, results: dict[str, Results]) -> None:
    print(f"| load | measure | {first} | {second} | ratio | {first}'s range | {second}'s range |")
    print("|---|---|---|---|---|---|---|")
    for row in results[first]:
        both = results[first][row], results[second][row]
        ours, theirs = (statistics.median(values) for values in both)
        ratio = f"{ours / theirs:.2f}" if theirs else ""
        ranges = [f"{figure(min(values))} to {figure(max(values))}" for values in both]
        print("|", " | ".join([*row, figure(ours), figure(theirs), ratio, *ranges]), "|")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("broker", type=Path, help="the seedlog binary, built with --profile dist")
    rival = parser.add_mutually_exclusive_group()
    rival.add_argument("--kafka", type=Path, metavar="DIR", help="a Kafka 4 installation, or the directory of its jars")
    rival.add_argument("--other", type=Path, metavar="BINARY", help="compare with another build instead of Kafka")
    parser.add_argument("--runs", type=int, default=3, help="runs of each broker; the table has medians (default: 3)")
    parser.add_argument("--quick", action="store_true", help="one run with a twentieth of the load, to test the setup")
    arguments = parser.parse_args()
    if arguments.runs < 1:
        parser.error("--runs must be at least 1")
    runs, divisor = (1, 20) if arguments.quick else (arguments.runs, 1)

    binary = arguments.broker.resolve()
    run(binary, "--version")
    TARGET.mkdir(exist_ok=True)
    client = build_client(TARGET)
    if arguments.other is None:
        second = Broker("Kafka", binary, find_kafka(arguments.kafka))
    else:
        second = Broker("Other", arguments.other.resolve())
    brokers = [Broker("Seedlog", binary), second]

    results: dict[str, Results] = {broker.name: defaultdict(list) for broker in brokers}
    for number in range(runs):
        # The order alternates, so that a host that speeds up or slows down favours neither.
        for broker in brokers if number % 2 == 0 else brokers[::-1]:
            print(f"Run {number + 1} of {runs}: {broker.name}", file=sys.stderr)
            measure(broker, client, divisor, results[broker.name])
    print_table("Seedlog", second.name, results)


if __name__ == "__main__":
    main()
