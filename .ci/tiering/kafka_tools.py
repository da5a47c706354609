"""Kafka's ConfigCommand turns tiering on and off, and its GetOffsetShell finds the ends of both tiers."""
from pathlib import Path

from harness.broker import dev
from harness.jvm import java
from harness.process import attempt, held, output, wait_until
from harness.tiers import tiers, wait_until_archived

JARS = Path(__file__).resolve().parents[2] / "target/tiering/jars/kafka"
CONFIGS, OFFSETS = "kafka.admin.ConfigCommand", "org.apache.kafka.tools.GetOffsetShell"


def run(binary: str, folder: Path) -> None:
    with dev(binary, folder) as broker:
        def command(tool: str, *words: str) -> list[str]:
            return java(f"{JARS}/*", tool, "--bootstrap-server", broker.addr, "--topic", "t", *words)

        def altering(configs: str) -> list[str]:
            return command(CONFIGS, "--alter", "--add-config", configs)

        def offset(time: str) -> int:
            return int(output(command(OFFSETS, "--time", time)).removeprefix("t:0:"))

        broker.seedlog("topic", "create", "t")
        broker.seedlog("produce", "t", text="old\n" * 100)
        output(altering("remote.storage.enable=true,local.retention.ms=1"))
        wait_until("an archive", lambda: tiers(binary, broker.addr, "t"))
        wait_until_archived(binary, broker.addr, "t")
        output(altering("remote.log.copy.disable=true,local.retention.ms=-2"))
        broker.seedlog("produce", "t", text="new\n" * 20)
        broker.seedlog("topic", "trim", "t", "--to", "7", "--execute")
        expected = {"earliest": 7, "earliest-local": 100, "latest-tiered": 99, "earliest-pending-upload": 100,
                    "latest": 120, "1": 7}
        assert (found := {it: offset(it) for it in expected}) == expected, found
        held("GetOffsetShell finds the start and the end of the archive, and those of the disk")

        assert "remote.storage.enable=true" in output(command(CONFIGS, "--describe"))
        refused = attempt(altering("remote.storage.enable=false"))
        assert refused.returncode != 0 and "InvalidConfigurationException" in refused.stdout + refused.stderr, refused
        output(altering("remote.storage.enable=false,remote.log.delete.on.disable=true"))
        assert offset("earliest") == 100
        wait_until("an empty store", lambda: not any(broker.data.glob("remote/*/data/*")))
        held("ConfigCommand turns tiering on, stops the uploads, and deletes the archive")
