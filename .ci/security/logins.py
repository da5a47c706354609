"""Real clients log in with each mechanism and with a certificate, and produce and consume in a group.

A client program takes PORT MECHANISM USER SECRET CA TOPIC GROUP VALUE, where an empty CA means no TLS. SECRET is the
password. For OAUTHBEARER it is a file with the token, and for the mechanism `certificate` a file with a key and its
certificate. The program produces the value, reads one record in the group, commits and prints the record's value.
"""
import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from pathlib import Path

from broker import bound, wait_until
from cases import WAIT, new_topic
from programs import ROOT, java, run
from relay import Relay
from servers import MECHANISMS, PASSWORD, Seedlog, seedlog
from wire import Connection

HERE = ROOT / ".ci/security"
PYTHON = bound([sys.executable, f"{HERE}/round_trip.py"])
CLIENTS = {
    "java": java("RoundTrip"),
    "confluent-kafka": [*PYTHON, "confluent-kafka"],
    "kafka-python": [*PYTHON, "kafka-python"],
    "aiokafka": [*PYTHON, "aiokafka"],
    "kafkajs": bound(["env", f"NODE_PATH={ROOT}/.ci/groups/node_modules", "node", f"{HERE}/round_trip.js"]),
    **{name: bound([f"{ROOT}/target/security/go-clients", name]) for name in ("franz-go", "sarama", "kafka-go")},
}
LOGINS = [*product(MECHANISMS, ("tcp", "tls")), ("OAUTHBEARER", "tls"), ("certificate", "tls")]
UNSUPPORTED = {("kafka-go", "OAUTHBEARER")}
# No superusers: a client must do with the rights that Kafka's manual names.
USER, TOKEN_USER, CERTIFICATE_USER = "application", "service", "machine"
RIGHTS = ["topic.Write", "topic.Read", "group.Read"]


def create_topics(relay: Relay, names: list[str]) -> None:
    """Prepares round trips with these names."""
    relay.send("CreateTopics", 7, {**WAIT, "topics": [new_topic(f"t-{name}") for name in names]})
    wait_until("a coordinator", lambda: relay.send("FindCoordinator", 3, {"key": "g"})["errorCode"] == 0)


def add_identities(broker: Seedlog, relay: Relay) -> None:
    relay.add_users({USER: RIGHTS})
    relay.grant({TOKEN_USER: RIGHTS, f"CN={CERTIFICATE_USER}": RIGHTS})
    (broker.folder / "token").write_text(broker.issuer.token(TOKEN_USER))
    broker.authority.issue("client", CERTIFICATE_USER)


def round_trip(broker: Seedlog, program: list[str], mechanism: str, transport: str, name: str) -> None:
    port, ca = (broker.ports.sasl_tls, broker.authority.certificate) if transport == "tls" else (broker.ports.sasl, "")
    user, secret = USER, PASSWORD
    if mechanism == "OAUTHBEARER":
        user, secret = TOKEN_USER, f"{broker.folder}/token"
    elif mechanism == "certificate":
        port, secret = broker.ports.mtls, f"{broker.folder}/client.both"
    output = run([*program, str(port), mechanism, user, secret, ca, f"t-{name}", f"g-{name}", name])
    assert output.strip() == name, f"{name} read {output!r}"


def round_trips(binary: str, folder: Path) -> None:
    with seedlog(binary, folder) as broker, Relay(broker.ports.sasl) as relay, ThreadPoolExecutor(3) as pool:
        add_identities(broker, relay)
        logins = {client: {"-".join((client, *it)): it for it in LOGINS if (client, it[0]) not in UNSUPPORTED}
                  for client in CLIENTS}
        create_topics(relay, [name for each in logins.values() for name in each])
        trips = {name: pool.submit(round_trip, broker, CLIENTS[client], *login, name)
                 for client, each in logins.items() for name, login in each.items()}
        for client, each in logins.items():
            for name in each:
                trips[name].result()
                offsets = relay.send("OffsetFetch", 7, {"groupId": f"g-{name}", "topics": None})
                committed = [it["committedOffset"] for topic in offsets["topics"] for it in topic["partitions"]]
                assert committed == [1], f"{name} committed {offsets}"
            print(f"   {client}: {', '.join(dict(each.values()))} | held")


def reauthenticate(binary: str, folder: Path) -> None:
    mechanisms = ["SCRAM-SHA-512", "OAUTHBEARER"]
    # The relay does not log in again, so it prepares the data directory under a broker without the limit.
    with seedlog(binary, folder) as broker, Relay(broker.ports.sasl) as relay:
        add_identities(broker, relay)
        create_topics(relay, mechanisms)
    with seedlog(binary, folder, "--config=connections.max.reauth.ms=3000") as broker, ThreadPoolExecutor() as pool:
        (folder / "token").write_text(broker.issuer.token(TOKEN_USER))
        trips = [pool.submit(round_trip, broker, java("Reauthentication"), it, "tls", it) for it in mechanisms]
        with Connection(broker.ports.sasl) as connection:
            assert connection.log_in("PLAIN", USER, PASSWORD).error == 0
            wait_until("the end of a session that is not renewed", lambda: not connection.is_served())
        for trip in trips:
            trip.result()
    print(f"   java logs in again under traffic, with {' and '.join(mechanisms)}; other sessions end | held")
