"""The brokers of this stage."""
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from certificates import Authority
from harness import ROOT, jvm
from harness.broker import Broker, configs, server
from harness.issuer import Issuer
from harness.process import LIMIT_SECONDS, free_port, wait_until

TOOLS = ROOT / "target/security"
ADMIN = "admin"
PASSWORD = "a-password-of-this-stage"
MECHANISMS = ["SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN"]
SETTINGS = {
    "offsets.topic.num.partitions": 1,
    "transaction.state.log.num.partitions": 1,
    "group.initial.rebalance.delay.ms": 0,
    # A member that sends no heartbeats must outlive the comparison.
    "group.consumer.session.timeout.ms": 900_000,
    "group.consumer.max.session.timeout.ms": 900_000,
}


def java(*argv: str) -> list[str]:
    return jvm.java(f"{TOOLS}/classes:{TOOLS}/jars/*", *argv)


class Ports(NamedTuple):
    sasl: int
    sasl_tls: int
    mtls: int
    metrics: int


class Seedlog(NamedTuple):
    server: Broker
    ports: Ports
    folder: Path
    authority: Authority
    issuer: Issuer


@contextmanager
def seedlog(binary: str, folder: Path, *options: str) -> Iterator[Seedlog]:
    """Yields a broker that enforces ACLs. Each call makes a new authority and a new issuer."""
    ports = Ports(*(free_port() for _ in Ports._fields))
    (folder / "password").write_text(PASSWORD)
    authority, issuer = Authority(folder), Issuer(folder)
    authority.issue("broker", "broker")
    sasl = f"sasl={'+'.join(MECHANISMS)}"
    flags = [
        "--shards", "1",
        "--listener", f"sasl://127.0.0.1:{ports.sasl}?{sasl}",
        "--listener", f"tls://127.0.0.1:{ports.sasl_tls}?tls&{sasl}+OAUTHBEARER",
        "--listener", f"mtls://127.0.0.1:{ports.mtls}?mtls", "--tls-client-ca", authority.certificate,
        "--tls-cert", f"{folder}/broker.pem", "--tls-key", f"{folder}/broker.key",
        "--bootstrap-user", ADMIN, "--bootstrap-password-file", f"{folder}/password",
        "--metrics-port", str(ports.metrics), *issuer.options, *configs(SETTINGS), *options,
    ]
    with server(binary, folder / "seedlog", f"127.0.0.1:{ports.sasl}", *flags) as broker:
        yield Seedlog(broker, ports, folder, authority, issuer)
        broker.check()


@contextmanager
def kafka(folder: Path, users: list[str]) -> Iterator[int]:
    """Yields the port of a Kafka with the StandardAuthorizer, where these users log in with PLAIN."""
    port, controller = free_port(), free_port()
    passwords = " ".join(f'user_{user}="{PASSWORD}"' for user in users)
    running = jvm.kafka(java(), folder, {
        **SETTINGS,
        "node.id": 0,
        "listeners": f"SASL_PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}",
        "controller.quorum.bootstrap.servers": f"127.0.0.1:{controller}",
        "listener.security.protocol.map": "SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "SASL_PLAINTEXT",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config": jvm.jaas("PLAIN", ADMIN, PASSWORD, passwords),
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        # The broker reaches its controller without a login.
        "super.users": f"User:{ADMIN};User:ANONYMOUS",
        "log.cleaner.dedupe.buffer.size": 2 << 20,
        "share.coordinator.state.topic.num.partitions": 1,
        "group.share.max.session.timeout.ms": 900_000,
    })
    with running:
        wait_until("Kafka", lambda: running.has_printed(jvm.KAFKA_IS_READY), LIMIT_SECONDS)
        yield port
        running.check()
