"""Kafka's AclCommand and ConfigCommand manage users, ACLs and quotas, over TLS."""
from pathlib import Path

from cases import WAIT, new_topic
from harness.jvm import jaas, write_properties
from harness.process import attempt, output
from relay import Relay
from servers import ADMIN, PASSWORD, java, seedlog

ACLS = "org.apache.kafka.tools.AclCommand"
CONFIGS = "kafka.admin.ConfigCommand"
TOPIC_AUTHORIZATION_FAILED = 29


def login(user: str, ca: Path) -> dict[str, object]:
    return {
        "security.protocol": "SASL_SSL", "ssl.truststore.type": "PEM", "ssl.truststore.location": ca,
        "sasl.mechanism": "SCRAM-SHA-512", "sasl.jaas.config": jaas("SCRAM-SHA-512", user, PASSWORD),
    }


def manage(binary: str, folder: Path) -> None:
    with seedlog(binary, folder) as broker, Relay(broker.ports.sasl) as relay:
        def command(tool: str, words: str, user: str = ADMIN) -> list[str]:
            config = write_properties(folder / "client.properties", login(user, folder / "ca.pem"))
            address = f"127.0.0.1:{broker.ports.sasl_tls}"
            return java(tool, "--bootstrap-server", address, "--command-config", config, *words.split())

        def expect(tool: str, words: str, *texts: str) -> None:
            printed = output(command(tool, words))
            assert all(it in printed for it in texts), f"{words} printed {printed}"

        def refused(error: str) -> None:
            done = attempt(command(ACLS, "--list", "alice"))
            assert done.returncode != 0 and error in done.stdout + done.stderr, done

        def produce() -> object:
            data = [{"name": "orders", "partitionData": [{"records": "text"}]}]
            response = relay.send("Produce", 12, {"acks": -1, **WAIT, "topicData": data}, "alice")
            return response["responses"][0]["partitionResponses"][0]["errorCode"]

        alice = "--entity-type users --entity-name alice"
        expect(CONFIGS, f"--alter {alice} --add-config SCRAM-SHA-512=[iterations=8192,password={PASSWORD}]")
        expect(CONFIGS, f"--alter {alice} --add-config producer_byte_rate=1000000,consumer_byte_rate=2000000")
        expect(CONFIGS, f"--describe {alice}", "SCRAM-SHA-512=iterations=8192",
               "producer_byte_rate=1000000", "consumer_byte_rate=2000000")
        refused("ClusterAuthorizationException")
        print("   ConfigCommand creates and describes a user and its quotas | held")

        relay.send("CreateTopics", 7, {**WAIT, "topics": [new_topic("orders")]})
        assert produce() == TOPIC_AUTHORIZATION_FAILED
        producer = "--allow-principal User:alice --producer --topic ord --resource-pattern-type prefixed"
        expect(ACLS, f"--add {producer}")
        assert produce() == 0
        expect(ACLS, "--list --topic orders --resource-pattern-type match",
               "name=ord, patternType=PREFIXED", "principal=User:alice, host=*, operation=WRITE, permissionType=ALLOW")
        expect(ACLS, f"--remove --force {producer}")
        assert produce() == TOPIC_AUTHORIZATION_FAILED
        print("   AclCommand grants, lists and revokes a right | held")

        expect(CONFIGS, f"--alter {alice} --delete-config producer_byte_rate,consumer_byte_rate")
        assert not relay.send("DescribeClientQuotas", 1, {})["entries"]
        expect(CONFIGS, f"--alter {alice} --delete-config SCRAM-SHA-512")
        refused("SaslAuthenticationException")
        print("   ConfigCommand deletes the quotas and the user | held")
