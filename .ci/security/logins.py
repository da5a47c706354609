"""Real clients log in with each mechanism and with a certificate, and produce and consume in a group.

A client program takes PORT MECHANISM USER SECRET CA TOPIC GROUP VALUE, where an empty CA means no TLS. SECRET is the
password. For OAUTHBEARER it is a file with the token, and for the mechanism `certificate` a file with a key and its
certificate. The program produces the value, reads one record in the group, commits and prints the record's value.
"""
import re
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from pathlib import Path

from admin import Admin
from harness import ROOT
from harness.process import attempt, output, wait_until
from harness.wire import Connection
from servers import MECHANISMS, PASSWORD, TOOLS, Seedlog, java, seedlog

HERE = ROOT / ".ci/security"
PYTHON_CLIENTS = ("confluent-kafka", "kafka-python", "aiokafka")
CLIENTS = {
    "java": java("RoundTrip"),
    **{name: [sys.executable, f"{HERE}/round_trip.py", name] for name in PYTHON_CLIENTS},
    "kafkajs": ["env", f"NODE_PATH={ROOT}/.ci/groups/node_modules", "node", f"{HERE}/round_trip.js"],
    **{name: [f"{TOOLS}/go-clients", name] for name in ("franz-go", "sarama", "kafka-go")},
}
LOGINS = [*product(MECHANISMS, ("tcp", "tls")), ("OAUTHBEARER", "tls"), ("certificate", "tls")]
UNSUPPORTED = {("kafka-go", "OAUTHBEARER")}
# No superusers: a client must do with the rights that Kafka's manual names.
USER, TOKEN_USER, CERTIFICATE_USER = "application", "service", "machine"
RIGHTS = ["topic.Write", "topic.Read", "group.Read"]


def prepare(broker: Seedlog, names: Sequence[str], other_topics: Sequence[str] = ()) -> None:
    """Prepares round trips with these names."""
    with Admin(broker.ports.sasl) as admin:
        admin.add_user(USER, RIGHTS)
        for user in TOKEN_USER, f"CN={CERTIFICATE_USER}":
            admin.grant(user, RIGHTS)
        for topic in [*(f"t-{name}" for name in names), *other_topics]:
            admin.create_topic(topic, 1)
        wait_until("a coordinator", lambda: admin.coordinator("g") is not None)
    (broker.folder / "token").write_text(broker.issuer.token(TOKEN_USER))
    broker.authority.issue("client", CERTIFICATE_USER)


def round_trip(broker: Seedlog, program: list[str], mechanism: str, transport: str, name: str) -> None:
    port, ca = (broker.ports.sasl_tls, broker.authority.certificate) if transport == "tls" else (broker.ports.sasl, "")
    user, secret = USER, PASSWORD
    if mechanism == "OAUTHBEARER":
        user, secret = TOKEN_USER, f"{broker.folder}/token"
    elif mechanism == "certificate":
        port, secret = broker.ports.mtls, f"{broker.folder}/client.both"
    read = output([*program, str(port), mechanism, user, secret, ca, f"t-{name}", f"g-{name}", name])
    assert read.strip() == name, f"{name} read {read!r}"


def round_trips(binary: str, folder: Path, clients: Sequence[str] = tuple(CLIENTS)) -> None:
    with seedlog(binary, folder) as broker, Admin(broker.ports.sasl) as admin, ThreadPoolExecutor(3) as pool:
        logins = {client: {"-".join((client, *it)): it for it in LOGINS if (client, it[0]) not in UNSUPPORTED}
                  for client in clients}
        prepare(broker, [name for each in logins.values() for name in each])
        trips = {name: pool.submit(round_trip, broker, CLIENTS[client], *login, name)
                 for client, each in logins.items() for name, login in each.items()}
        for client, each in logins.items():
            for name in each:
                trips[name].result()
                assert (offset := admin.committed(f"g-{name}", f"t-{name}")) == 1, f"{name} committed {offset}"
            print(f"   {client}: {', '.join(dict(each.values()))} | held")


def denials(binary: str, folder: Path) -> None:
    """The same round trip succeeds within the user's rights, and fails with a topic or a group outside them."""
    def check(client: str) -> None:
        round_trip(broker, CLIENTS[client], "PLAIN", "tcp", client)
        for resource, topic, group in ("topic", "hidden", f"g-{client}"), ("group", f"t-{client}", "hidden"):
            done = attempt([*CLIENTS[client], str(broker.ports.sasl), "PLAIN", USER, PASSWORD, "", topic, group, "v"])
            assert done.returncode and re.search(f"(?i){resource}_?authorization_?failed", done.stderr), done

    with seedlog(binary, folder) as broker, ThreadPoolExecutor() as pool:
        prepare(broker, PYTHON_CLIENTS, ["hidden"])
        for client, _ in zip(PYTHON_CLIENTS, pool.map(check, PYTHON_CLIENTS), strict=True):
            print(f"   {client} is denied a topic and a group without an ACL | held")


def reauthenticate(binary: str, folder: Path) -> None:
    mechanisms = ["SCRAM-SHA-512", "OAUTHBEARER"]
    # `prepare` does not log in again, so it runs under a broker without the limit.
    with seedlog(binary, folder) as broker:
        prepare(broker, mechanisms)
    with seedlog(binary, folder, "--config=connections.max.reauth.ms=3000") as broker, ThreadPoolExecutor() as pool:
        (folder / "token").write_text(broker.issuer.token(TOKEN_USER))
        trips = [pool.submit(round_trip, broker, java("Reauthentication"), it, "tls", it) for it in mechanisms]
        with Connection(broker.ports.sasl) as connection:
            assert connection.log_in("PLAIN", USER, PASSWORD).error == 0
            wait_until("the end of a session that is not renewed", lambda: not connection.is_served())
        for trip in trips:
            trip.result()
    print(f"   java logs in again under traffic, with {' and '.join(mechanisms)}; other sessions end | held")
