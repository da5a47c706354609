"""Three brokers with HTTP listeners, and the topics, clients and users of a small shop."""
import json
import random
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from confluent_kafka import Consumer, Producer
from harness.broker import configs
from harness.clients import client
from harness.cluster import Cluster
from harness.issuer import Issuer
from harness.jvm import jaas, write_properties
from harness.process import free_port, output, repeating, wait_until

MARKUP = '<img src=x onerror="window.ran=1"><script>window.ran=1</script>'
# A name with markup, and with a character that reverses the text after it. The console must show it as SHOWN.
HOSTILE, SHOWN = f"{MARKUP}/..?#\u202egnp", f"{MARKUP}/..?#\\u{{202e}}gnp"
ARCHIVED = 130
PASSWORD = "a-password-of-this-stage"
TOPICS = {"clicks": 12, "orders": 6, "payments": 3, "archive": 2, "inbox": 1}
SETTINGS = {"offsets.topic.num.partitions": 6, "transaction.state.log.num.partitions": 3}


class Urls(NamedTuple):
    """A broker's HTTP listeners: with the console, with the console behind a login, and without it."""

    console: str
    login: str
    bare: str


class Shop(NamedTuple):
    cluster: Cluster
    urls: dict[int, Urls]
    issuer: Issuer
    clients: ExitStack
    # The settings of a Java client that logs in as a superuser.
    admin_properties: str

    def member(self, group: str, name: str, topic: str, protocol: str = "classic") -> Any:
        consumer = Consumer(client(self.cluster.addresses, group_id=group, client_id=name, group_protocol=protocol,
                                   auto_offset_reset="earliest", auto_commit_interval_ms=500))
        consumer.subscribe([topic])
        return consumer


def create_topics(brokers: Cluster) -> None:
    for topic, partitions in TOPICS.items():
        brokers.create(topic, partitions)
    brokers.seedlog("topic", "create", "ledger", "--partitions=1", "--replication-factor=3",
                    "--config", "min.insync.replicas=3")
    brokers.seedlog("topic", "create", "scratch", "--partitions=3", "--replication-factor=1")
    brokers.seedlog("topic", "create", "standby", "--partitions=1", "--replication-factor=3",
                    "--config", f"seedlog.mirror.source={MARKUP}/AQEBAQEBAQEBAQEBAQEBAQ")
    producer = Producer(client(brokers.addresses))
    for nth in range(ARCHIVED):
        producer.produce("archive", f"entry {nth}.", partition=nth % 2, timestamp=1_700_000_000_000 + nth * 1000)
    assert producer.flush(60) == 0


def create_users(brokers: Cluster, folder: Path, sasl_address: str) -> str:
    """The listeners without a login keep every right, and `analyst` may only read `orders`.

    Returns the settings of the superuser `admin`.
    """
    (folder / "password").write_text(PASSWORD)
    for user in ("admin", "analyst"):
        brokers.seedlog("user", "set", user, "--password-file", str(folder / "password"))
    brokers.seedlog("acl", "mode", "log")
    brokers.seedlog("acl", "add", "--allow", "analyst", "--topic", "orders", "--operation", "read")
    brokers.seedlog("acl", "add", "--deny", "analyst", "--group", "billing-", "--prefixed", "--operation", "all")
    brokers.seedlog("quota", "set", "--user", "analyst", "--consumer-byte-rate", "10MiB")
    brokers.seedlog("acl", "super-users", "User:ANONYMOUS", "User:admin")
    config = write_properties(folder / "admin.properties", {
        "bootstrap.servers": sasl_address, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": jaas("PLAIN", "admin", PASSWORD)})
    output([brokers.binary, "acl", "enforce", "--execute", "-b", sasl_address, "--command-config", config])
    return config


def start_traffic(running: Shop) -> None:
    """Writes to `clicks` and `orders`. The group `billing` reads `orders`, more slowly than it grows."""
    producer = Producer(client(running.cluster.addresses, linger_ms=50))
    members = [running.member("billing", f"billing-{it}", "orders", "consumer") for it in "ab"]

    def step() -> None:
        for _ in range(random.randint(3, 6)):
            user = f"user-{random.randrange(1000)}"
            order = {"order": random.randrange(10**6), "user": user, "cents": random.randrange(20_000), "paid": True}
            producer.produce("orders", json.dumps(order), user, headers={"source": "checkout"})
            producer.produce("clicks", json.dumps({"page": f"/items/{random.randrange(500)}"}), user)
        producer.poll(0)
        for member in members:
            member.consume(2, 0)

    for member in members:
        running.clients.enter_context(closing(member))
    running.clients.enter_context(repeating(step, 5))


@contextmanager
def shop(binary: str, folder: Path, listed_origin: str) -> Iterator[Shop]:
    issuer, urls, sasl_addresses = Issuer(folder), {}, []
    brokers = Cluster(binary, folder, [*configs(SETTINGS), *issuer.options])
    for node, broker in brokers.brokers.items():
        console, login, bare, sasl = (f"127.0.0.1:{free_port()}" for _ in range(4))
        urls[node] = Urls(*(f"http://{it}" for it in (console, login, bare)))
        sasl_addresses.append(sasl)
        broker.options += [
            f"--listener=http://{console}?console&admin&registry&origins={listed_origin}",
            f"--listener=bare://{bare}?http",
            f"--listener=login://{login}?http&console&admin&sasl=PLAIN+OAUTHBEARER",
            f"--listener=sasl://{sasl}?sasl=PLAIN", f"--audit-log={folder}/audit-{node}"]
    with brokers, ExitStack() as clients:
        wait_until("three brokers that are not fenced", lambda: "up=1,2,3" in brokers.seedlog("cluster", "status"))
        create_topics(brokers)
        running = Shop(brokers, urls, issuer, clients, create_users(brokers, folder, sasl_addresses[0]))
        start_traffic(running)
        yield running
