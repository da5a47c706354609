"""Measures TLS beside Apache Kafka, quotas, and the cost of ACLs, and prints tables.

Needs the openssl command, and what compare.py needs. It exits with 1 if a client is more than a tenth off its quota.
"""

import argparse
import contextlib
import json
import statistics
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import TypeVar

from checkout import TARGET
from compare import CPU, P50, P99, RATE, figure
from harness.broker import server
from harness.jvm import listeners
from harness.process import cpu_seconds, free_port
from subjects import build_client, find_kafka, kafka, run, wait_for_port

PARTITIONS, RECORD_BYTES = 6, 1024
PASSWORD = "a-password-of-this-benchmark"
QUOTA, QUOTA_SECONDS = 10_000_000, 20
ACL_ROUNDS, ACL_REQUESTS = 7, 100_000

Settings = dict[str, str]
# Each run's value, by row and column.
Table = dict[tuple[str, ...], dict[str, list[float]]]
Item = TypeVar("Item")


@dataclass(frozen=True)
class Setup:
    binary: Path
    client: Path
    # Holds the certificate, the password and the brokers' data.
    folder: Path
    runs: int
    # Divides the number of records of each load.
    divisor: int


@dataclass(frozen=True)
class Endpoint:
    """A broker, and the settings with which a client reaches it."""

    setup: Setup
    pid: int
    port: int
    settings: Settings

    def lines(self) -> str:
        return "\n".join(f"{name}={value}" for name, value in self.settings.items())

    def changed(self, settings: Settings) -> "Endpoint":
        return Endpoint(self.setup, self.pid, self.port, self.settings | settings)

    def user(self, name: str) -> "Endpoint":
        return self.changed({"sasl.username": name})

    def command(self, words: str, *more: object) -> str:
        config = self.setup.folder / "client.properties"
        config.write_text(self.lines())
        return run(self.setup.binary, *words.split(), *more, "-b", f"127.0.0.1:{self.port}", "--command-config", config)

    def load(self, mode: str, topic: str, records: int, *pace: int, size: int = RECORD_BYTES) -> list[float]:
        """Runs compare.c, and returns its numbers."""
        arguments = mode, f"127.0.0.1:{self.port}", topic, PARTITIONS, size, records, *pace
        output = run("env", f"CLIENT_SETTINGS={self.lines()}", self.setup.client, *arguments)
        return [float(word) for word in output.split()]

    def rate(self, mode: str, topic: str, records: int) -> float:
        """In MB/s of values."""
        return records * RECORD_BYTES / 1e6 / self.load(mode, topic, records)[0]

    def create_topics(self, *topics: str) -> None:
        for topic in topics:
            self.command(f"topic create {topic} --partitions {PARTITIONS}")


def new_table() -> Table:
    return defaultdict(lambda: defaultdict(list))


def rotated(items: Sequence[Item], number: int) -> list[Item]:
    """Changes the order for each run, so that a host that speeds up or slows down favours no item."""
    first = number % len(items)
    return [*items[first:], *items[:first]]


def print_table(headings: list[str], table: Table, ratios: dict[str, tuple[str, str]]) -> None:
    """Prints medians with their ranges, and then the ratios of the medians of two columns."""
    columns = list(next(iter(table.values())))
    print("\n|", " | ".join([*headings, *columns, *ratios]), "|")
    print("|---" * (len(headings) + len(columns) + len(ratios)) + "|")
    for row, values in table.items():
        medians = {column: statistics.median(values[column]) for column in columns}
        cells = [f"{figure(medians[it])} ({figure(min(values[it]))} to {figure(max(values[it]))})" for it in columns]
        cells += [f"{medians[first] / medians[second]:.2f}" for first, second in ratios.values()]
        print("|", " | ".join([*row, *cells]), "|", flush=True)


@contextlib.contextmanager
def seedlog(setup: Setup, protection: str, settings: Settings, *flags: str) -> Iterator[Endpoint]:
    address = f"127.0.0.1:{free_port()}"
    listener = f"--listener=clients://{address}{protection}"
    with tempfile.TemporaryDirectory(dir=setup.folder) as name:
        with server(setup.binary, Path(name), address, listener, *flags) as broker:
            yield Endpoint(setup, broker.process.pid, broker.port, settings)


def tls_settings(setup: Setup) -> Settings:
    return {"security.protocol": "SSL", "ssl.ca.location": f"{setup.folder}/broker.pem"}


def seedlog_with_tls(setup: Setup) -> contextlib.AbstractContextManager[Endpoint]:
    flags = f"--tls-cert={setup.folder}/broker.pem", f"--tls-key={setup.folder}/broker.key"
    return seedlog(setup, "?tls", tls_settings(setup), *flags)


def seedlog_with_logins(setup: Setup) -> contextlib.AbstractContextManager[Endpoint]:
    """The broker enforces ACLs, and the endpoint is its superuser's."""
    login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "SCRAM-SHA-512"}
    login |= {"sasl.username": "admin", "sasl.password": PASSWORD}
    flags = "--bootstrap-user=admin", f"--bootstrap-password-file={setup.folder}/password"
    return seedlog(setup, "?sasl=SCRAM-SHA-512", login, *flags)


@contextlib.contextmanager
def kafka_with_tls(setup: Setup, jars: Path) -> Iterator[Endpoint]:
    port, keystore = free_port(), setup.folder / "keystore.pem"
    keystore.write_text("".join((setup.folder / it).read_text() for it in ("broker.key", "broker.pem")))
    settings = {
        **listeners(1, f"127.0.0.1:{port}", {1: f"127.0.0.1:{free_port()}"}, "SSL"),
        "listener.security.protocol.map": "SSL:SSL,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "SSL",
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": keystore,
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": setup.folder / "broker.pem",
    }
    with tempfile.TemporaryDirectory(dir=setup.folder) as name, kafka(jars, Path(name), settings) as broker:
        wait_for_port(broker, port)
        yield Endpoint(setup, broker.process.pid, port, tls_settings(setup))


def measure_tls(setup: Setup, jars: Path) -> None:
    ours, theirs, plain = "Seedlog, TLS", "Kafka, TLS", "Seedlog, plaintext"
    brokers = {
        ours: lambda: seedlog_with_tls(setup),
        theirs: lambda: kafka_with_tls(setup, jars),
        plain: lambda: seedlog(setup, "", {}),
    }
    table, records = new_table(), 1_000_000 // setup.divisor
    for number in range(setup.runs):
        for name in rotated(list(brokers), number):
            print(f"TLS, run {number + 1} of {setup.runs}: {name}", file=sys.stderr)
            with brokers[name]() as broker:
                broker.create_topics("warm-up", "large")
                for mode in "produce", "consume":
                    broker.load(mode, "warm-up", records * 7 // 10)
                for mode in "produce", "consume":
                    before = cpu_seconds(broker.pid)
                    title = f"{mode.capitalize()} 1 KiB"
                    table[title, RATE][name].append(broker.rate(mode, "large", records))
                    table[title, CPU][name].append((cpu_seconds(broker.pid) - before) / (records * RECORD_BYTES / 1e9))
    print_table(["load", "measure"], table, {"to Kafka": (ours, theirs), "to plaintext": (ours, plain)})


def add_user(admin: Endpoint, name: str) -> Endpoint:
    """Five ACLs let the user produce to the topic of its name, and consume it."""
    admin.create_topics(name)
    admin.command(f"user set {name} --password-file", admin.setup.folder / "password")
    admin.command(f"acl add --allow {name} --producer --consumer --topic {name} --group compare")
    return admin.user(name)


def measure_neighbour(neighbour: Endpoint, table: Table, column: str) -> None:
    divisor = neighbour.setup.divisor
    for measure, value in zip((P50, P99), neighbour.load("latency", "free", 60_000 // divisor, 10_000, 5), strict=True):
        table["10 MB/s", measure][column].append(value)
    table["Produce 1 KiB", RATE][column].append(neighbour.rate("produce", "free", 700_000 // divisor))


def measure_quotas(setup: Setup) -> bool:
    """Returns whether every run was within a tenth of its quota."""
    rates, neighbours = new_table(), new_table()
    records = QUOTA * QUOTA_SECONDS // RECORD_BYTES // setup.divisor
    for number in range(setup.runs):
        print(f"Quotas, run {number + 1} of {setup.runs}", file=sys.stderr)
        with seedlog_with_logins(setup) as admin, ThreadPoolExecutor(1) as pool:
            limited, neighbour = add_user(admin, "limited"), add_user(admin, "free")
            admin.command(f"quota set --user limited --producer-byte-rate {QUOTA} --consumer-byte-rate {QUOTA}")
            neighbour.load("produce", "free", 200_000 // setup.divisor)
            measure_neighbour(neighbour, neighbours, "alone")
            for mode in "produce", "consume":
                rate = pool.submit(limited.rate, mode, "limited", records)
                measure_neighbour(neighbour, neighbours, f"beside a throttled {mode}r")
                if rate.done() and setup.divisor == 1:
                    print(f"The throttled {mode}r has ended before its neighbour's loads", file=sys.stderr)
                rates[f"{mode}r", figure(QUOTA / 1e6)][RATE].append(rate.result())
                rates[f"{mode}r", figure(QUOTA / 1e6)]["% of the quota"].append(rate.result() * 1e8 / QUOTA)
    print_table(["throttled client", "quota, MB/s"], rates, {})
    ratios = {f"{it} to alone": (f"beside a throttled {it}", "alone") for it in ("producer", "consumer")}
    print_table(["the other client's load", "measure"], neighbours, ratios)
    return all(90 <= share <= 110 for row in rates.values() for share in row["% of the quota"])


def add_many_acls(admin: Endpoint, name: str) -> None:
    """Brings the cluster to 10,000 ACLs. `name` is both the producer and its topic."""

    def add(words: str, **lists: list[str]) -> None:
        admin.command(f"acl add --operation write {words}", *(f"--{key}={it}" for key in lists for it in lists[key]))

    def names(prefix: str, count: int) -> list[str]:
        return [f"{prefix}{number}" for number in range(count)]

    def count() -> int:
        return len(json.loads(admin.command("acl ls --format json")))

    add("", allow=names("user-", 40), topic=names("topic-", 100))
    add("--prefixed", allow=names("user-", 30), topic=names(f"{name[:3]}-", 100))
    add(f"--allow {name}", topic=names("topic-", 500))
    add(f"--allow {name} --prefixed", topic=names(f"{name}-", 500))
    add("--prefixed", allow=names("user-", 300), topic=[name[:1], name[:3], name])
    # The producer cannot skip these denials by their topic or by their principal.
    add(f"--deny {name} --topic {name}", host=names("192.0.2.", 100))
    add(f"--topic {name}", allow=names("user-", 10_000 - count()))
    if count() != 10_000:
        sys.exit(f"the broker has {count()} ACLs instead of 10,000")


def measure_acls(setup: Setup) -> None:
    off, few, many = "mode `off`", "5 ACLs", "10,000 ACLs"
    table, requests = new_table(), ACL_REQUESTS // setup.divisor
    with contextlib.ExitStack() as stack:
        admins = {name: stack.enter_context(seedlog_with_logins(setup)) for name in (off, few, many)}
        one_record = {"batch.num.messages": "1", "linger.ms": "0"}
        producers = {name: add_user(admin, "orders").changed(one_record) for name, admin in admins.items()}
        admins[off].command("acl mode off")
        add_many_acls(admins[many], "orders")
        print(f"ACLs, {ACL_ROUNDS} rounds", file=sys.stderr)
        for producer in producers.values():
            producer.load("produce", "orders", requests, size=100)
        for number in range(ACL_ROUNDS):
            for name in rotated(list(producers), number):
                before = cpu_seconds(producers[name].pid)
                producers[name].load("produce", "orders", requests, size=100)
                spent = cpu_seconds(producers[name].pid) - before
                table["One record of 100 B in each request", "CPU µs/request"][name].append(1e6 * spent / requests)
    print_table(["load", "measure"], table, {"10,000 to 5": (many, few), "10,000 to `off`": (many, off)})


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("broker", type=Path, help="the seedlog binary")
    parser.add_argument("--kafka", type=Path, metavar="DIR", help="a Kafka 4 installation, or the folder of its jars")
    parser.add_argument("--only", choices=["tls", "quotas", "acls"], help="measure only this")
    parser.add_argument("--runs", type=int, default=3, help="runs for TLS and quotas (default: 3)")
    parser.add_argument("--quick", action="store_true", help="one run with a twentieth of the load, to test the setup")
    arguments = parser.parse_args()
    if arguments.runs < 1:
        parser.error("--runs must be at least 1")
    runs, divisor = (1, 20) if arguments.quick else (arguments.runs, 1)

    TARGET.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="security-", dir=TARGET) as name:
        setup = Setup(arguments.broker.resolve(), build_client(Path(name)), Path(name), runs, divisor)
        (setup.folder / "password").write_text(PASSWORD)
        key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=localhost"
        extensions = "-addext subjectAltName=IP:127.0.0.1,DNS:localhost -addext basicConstraints=critical,CA:FALSE"
        files = "-keyout", f"{name}/broker.key", "-out", f"{name}/broker.pem"
        run("openssl", "req", "-x509", *key.split(), *extensions.split(), *files)
        if arguments.only in (None, "tls"):
            measure_tls(setup, find_kafka(arguments.kafka))
        if arguments.only in (None, "acls"):
            measure_acls(setup)
        # In a quick run, the first second's burst is all that a client sends.
        if arguments.only in (None, "quotas") and not measure_quotas(setup) and not arguments.quick:
            sys.exit("a client was more than a tenth off its quota")


if __name__ == "__main__":
    main()
