"""Real clients log in with each mechanism, with and without TLS, and produce and consume in a group.

A client program takes PORT MECHANISM USER PASSWORD CA TOPIC GROUP VALUE, where an empty CA means no TLS. It produces
the value, reads one record in the group, commits and prints the record's value.
"""
import sys
from concurrent.futures import ThreadPoolExecutor
from itertools import product
from pathlib import Path

from broker import bound, wait_until
from cases import WAIT, new_topic
from relay import Relay
from servers import MECHANISMS, PASSWORD, ROOT, java, run, seedlog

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
LOGINS = list(product(MECHANISMS, ("tcp", "tls")))
# Not a superuser: a client must do with the rights that Kafka's manual names.
USER = "application"
RIGHTS = ["topic.Write", "topic.Read", "group.Read"]


def round_trips(binary: str, folder: Path) -> None:
    with seedlog(binary, folder) as ports, Relay(ports.sasl) as relay, ThreadPoolExecutor(3) as pool:
        def round_trip(client: str, mechanism: str, transport: str) -> str:
            name = f"{client}-{mechanism}-{transport}"
            port, ca = (ports.sasl_tls, f"{folder}/ca.pem") if transport == "tls" else (ports.sasl, "")
            output = run([*CLIENTS[client], str(port), mechanism, USER, PASSWORD, ca, f"t-{name}", f"g-{name}", name])
            assert output.strip() == name, f"{name} read {output!r}"
            return name

        relay.add_users({USER: RIGHTS})
        topics = [new_topic("-".join(("t", client, *login))) for client in CLIENTS for login in LOGINS]
        relay.send("CreateTopics", 7, {**WAIT, "topics": topics})
        wait_until("a coordinator", lambda: relay.send("FindCoordinator", 3, {"key": "g"})["errorCode"] == 0)
        started = {client: [pool.submit(round_trip, client, *login) for login in LOGINS] for client in CLIENTS}
        for client, trips in started.items():
            for trip in trips:
                offsets = relay.send("OffsetFetch", 7, {"groupId": f"g-{trip.result()}", "topics": None})
                committed = [it["committedOffset"] for topic in offsets["topics"] for it in topic["partitions"]]
                assert committed == [1], f"{trip.result()} committed {offsets}"
            print(f"   {client}: {', '.join(MECHANISMS)}, each with and without TLS | held")
