"""Java programs, and Apache Kafka's broker."""
from collections.abc import Mapping, Sequence
from pathlib import Path

from harness.process import Process, output

ONE_NODE = {
    "process.roles": "broker,controller",
    "controller.listener.names": "CONTROLLER",
    "offsets.topic.replication.factor": 1,
    "transaction.state.log.replication.factor": 1,
    "transaction.state.log.min.isr": 1,
    "share.coordinator.state.topic.replication.factor": 1,
    "share.coordinator.state.topic.min.isr": 1,
}
KAFKA_IS_READY = "Kafka Server started"


def java(class_path: str, *argv: str) -> list[str]:
    """The command of a JVM that logs only warnings. Options in `argv` win."""
    # These JVMs do too little to earn back what their optimising compiler costs.
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m"]
    # Kafka's codecs load native libraries, and Java warns of that.
    options.append("--enable-native-access=ALL-UNNAMED")
    return ["java", *options, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "-cp", class_path, *argv]


def properties(settings: Mapping[str, object]) -> str:
    return "".join(f"{name}={value}\n" for name, value in settings.items())


def write_properties(path: Path, settings: Mapping[str, object]) -> str:
    path.write_text(properties(settings))
    return str(path)


def jaas(mechanism: str, user: str, password: str, more: str = "") -> str:
    module = "plain.PlainLoginModule" if mechanism == "PLAIN" else "scram.ScramLoginModule"
    return f'org.apache.kafka.common.security.{module} required username="{user}" password="{password}" {more};'


def listeners(node: int, address: str, controllers: Mapping[int, str], protocol: str = "PLAINTEXT") -> dict[str, str]:
    """The settings that place a node of Kafka in a static quorum."""
    return {
        "node.id": str(node),
        "listeners": f"{protocol}://{address},CONTROLLER://{controllers[node]}",
        "controller.quorum.voters": ",".join(f"{it}@{at}" for it, at in controllers.items()),
    }


def kafka(jvm: Sequence[str], folder: Path, settings: Mapping[str, object]) -> Process:
    """Formats a directory for a combined broker and controller, and does not start it. `jvm` has Kafka's jars."""
    config = write_properties(folder / "kafka.properties", {**ONE_NODE, "log.dirs": folder / "kafka", **settings})
    quorum = [] if "controller.quorum.voters" in settings else ["--standalone"]
    output([*jvm, "kafka.tools.StorageTool", "format", *quorum, "-t", "c2VlZGxvZy1iZW5jaC0xNg", "-c", config])
    announce = "-Dorg.slf4j.simpleLogger.log.kafka.server.KafkaRaftServer=info"
    return Process([*jvm, announce, "kafka.Kafka", config], folder / "kafka.log")
