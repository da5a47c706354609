"""Kafka drops a tombstone that the mirror has not seen, and recreates a topic. Each stops only its own topic."""
import json
import signal
from pathlib import Path

from common import COMPACTED, await_level, creation, kafka, mirror, read
from harness.broker import dev
from harness.process import LIMIT_SECONDS, held, output, wait_until

TOPICS = {"table": [*COMPACTED, "delete.retention.ms=1"], "recreated": [], "sound": []}


def run(binary: str, folder: Path) -> None:
    with kafka(folder) as source, dev(binary, folder / "seedlog") as target:
        def on_source(*words: str, text: str = "") -> None:
            output([binary, *words, "-b", source.addresses], text)

        def write(topic: str, key: str, value: str | None) -> None:
            on_source("produce", topic, "--format=json", "--partition=0", text=json.dumps({"key": key, "value": value}))

        def has_dropped_tombstone() -> bool:
            write("table", "filler", "Kafka compacts no active segment")
            return all(it.key != b"deleted" for it in read(source.addresses, "table").values())

        def reasons() -> dict[str, str]:
            rows = json.loads(target.attempt("mirror", "status", "--format=json").stdout)
            return {it["topic"]: it["reason"] for it in rows if it["state"] == "stopped"}

        for topic, configs in TOPICS.items():
            on_source(*creation(topic, *configs))
            write(topic, "deleted", "old")
        with mirror(binary, folder, source.addresses, target.addr) as copying:
            wait_until("a complete copy", lambda: copying.has_printed("caught up"), LIMIT_SECONDS)
            copying.stop(signal.SIGTERM)
            write("table", "deleted", None)
            on_source("topic", "rm", "recreated", "--yes")
            wait_until("a tombstone's removal", has_dropped_tombstone, LIMIT_SECONDS)
            on_source(*creation("recreated"))
            write("recreated", "deleted", "new")
            copying.start()
            stopped = wait_until("two stopped topics", lambda: it if len(it := reasons()) == 2 else None, LIMIT_SECONDS)
            assert "last value only on the target" in stopped["table"], stopped
            assert "created again" in stopped["recreated"], stopped
            assert [it.value for it in read(target.addr, "recreated").values()] == [b"old"]
            write("sound", "later", "new")
            await_level(source.addresses, target.addr, "sound")
            verified = target.attempt("mirror", "verify", "*", "--from", source.addresses)
            assert verified.returncode == 1 and "sound: equal in 2 records" in verified.stdout, verified
            assert "table: differs" in verified.stdout, verified
        held("a missed tombstone and a recreated topic each stop their topic, and no other")
