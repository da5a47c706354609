"""The brokers of this stage."""
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import NamedTuple

from broker import bound, free_port, wait_until
from certificates import Authority
from issuer import AUDIENCE, ISSUER, Issuer
from programs import java, run

ADMIN = "admin"
PASSWORD = "a-password-of-this-stage"
MECHANISMS = ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"]
# Two brokers start at once, and neither has bound its ports when the other one chooses.
TAKEN: set[int] = set()
SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "group.initial.rebalance.delay.ms": 0,
    # A member that sends no heartbeats must outlive the comparison.
    "group.consumer.session.timeout.ms": 900_000,
    "group.consumer.max.session.timeout.ms": 900_000,
}


def write_properties(path: Path, settings: dict[str, object]) -> str:
    path.write_text("".join(f"{key}={value}\n" for key, value in settings.items()))
    return str(path)


def jaas(mechanism: str, user: str, more: str = "") -> str:
    module = "plain.PlainLoginModule" if mechanism == "PLAIN" else "scram.ScramLoginModule"
    return f'org.apache.kafka.common.security.{module} required username="{user}" password="{PASSWORD}" {more};'


@contextmanager
def serving(argv: list[str], log: Path, ready: str) -> Iterator[int]:
    """Yields the process id."""
    with log.open("wb") as out:
        process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=out, stderr=out)
    try:
        wait_until(log.name, lambda: process.poll() is not None or ready in log.read_text(), limit=180)
        assert process.poll() is None, "the broker did not start"
        yield process.pid
        assert process.poll() is None, "the broker ended by itself"
    except BaseException:
        print(f"The end of {log.name}:\n{log.read_text()[-2000:]}")
        raise
    finally:
        process.kill()
        process.wait()


def free_ports(count: int) -> list[int]:
    ports: list[int] = []
    while len(ports) < count:
        if (port := free_port()) not in TAKEN:
            TAKEN.add(port)
            ports.append(port)
    return ports


class Ports(NamedTuple):
    sasl: int
    sasl_tls: int
    mtls: int
    metrics: int


class Seedlog(NamedTuple):
    pid: int
    ports: Ports
    folder: Path
    authority: Authority
    issuer: Issuer

    def metrics(self) -> str:
        with closing(HTTPConnection("127.0.0.1", self.ports.metrics, timeout=60)) as connection:
            connection.request("GET", "/metrics")
            response = connection.getresponse()
            assert response.status == 200, response.status
            return response.read().decode()


@contextmanager
def seedlog(binary: str, folder: Path, *options: str) -> Iterator[Seedlog]:
    """Yields a broker that enforces ACLs. Each call makes a new authority and a new issuer."""
    ports = Ports(*free_ports(len(Ports._fields)))
    (folder / "password").write_text(PASSWORD)
    authority, issuer = Authority(folder), Issuer(folder)
    authority.issue("broker", "broker")
    sasl = f"sasl={'+'.join(MECHANISMS)}"
    argv = [
        binary, "start", "--data", f"{folder}/seedlog", "--format-if-empty", "--shards", "1",
        "--listener", f"sasl://127.0.0.1:{ports.sasl}?{sasl}",
        "--listener", f"tls://127.0.0.1:{ports.sasl_tls}?tls&{sasl}+OAUTHBEARER",
        "--listener", f"mtls://127.0.0.1:{ports.mtls}?mtls", "--tls-client-ca", authority.certificate,
        "--tls-cert", f"{folder}/broker.pem", "--tls-key", f"{folder}/broker.key",
        "--oauth-jwks-file", str(issuer.jwks), "--oauth-issuer", ISSUER, "--oauth-audience", AUDIENCE,
        "--bootstrap-user", ADMIN, "--bootstrap-password-file", f"{folder}/password",
        "--metrics-port", str(ports.metrics), *(f"--config={key}={value}" for key, value in SETTINGS.items()), *options,
    ]
    with serving(bound(argv), folder / "seedlog.log", "seedlog is ready") as pid:
        yield Seedlog(pid, ports, folder, authority, issuer)


@contextmanager
def kafka(folder: Path, users: list[str]) -> Iterator[int]:
    """Yields the port of a Kafka with the StandardAuthorizer, where these users log in with PLAIN."""
    port, controller = free_ports(2)
    passwords = " ".join(f'user_{user}="{PASSWORD}"' for user in users)
    config = write_properties(folder / "kafka.properties", {
        **SETTINGS,
        "process.roles": "broker,controller",
        "node.id": 0,
        "log.dirs": folder / "kafka",
        "listeners": f"SASL_PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}",
        "controller.quorum.bootstrap.servers": f"127.0.0.1:{controller}",
        "controller.listener.names": "CONTROLLER",
        "listener.security.protocol.map": "SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": jaas("PLAIN", ADMIN, more=passwords),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        # The broker reaches its controller without a login.
        "super.users": f"User:{ADMIN};User:ANONYMOUS",
        "offsets.topic.replication.factor": 1,
        "transaction.state.log.replication.factor": 1,
        "transaction.state.log.min.isr": 1,
        "log.cleaner.dedupe.buffer.size": 2 << 20,
    })
    run(java("kafka.tools.StorageTool", "format", "--standalone", "-t", "MkU3OEVBNTcwNTJENDM2Qk", "-c", config))
    announce = "-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info"
    with serving(java(announce, "kafka.Kafka", config), folder / "kafka.log", "Kafka Server started"):
        yield port
