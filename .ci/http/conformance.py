"""Runs schemathesis against one broker. Usage: conformance.py SEEDLOG

It reads the document that the broker serves, unless OPENAPI names a file. SEED and EXAMPLES change its inputs.
"""
import json
import os
import subprocess
import sys
from collections import Counter
from pathlib import Path

from api import PARTITIONS, TOPIC, TRANSACTION, succeed
from harness.clients import open_transaction
from harness.process import bound, output, repeating
from served import Served, single_broker

HERE = Path(__file__).resolve().parent


def write(address: str) -> None:
    succeed(address, "POST", f"/topics/{TOPIC}", {"records": [{"value": 1, "partition": it} for it in PARTITIONS]})


def fuzz(served: Served, document: Path) -> list[list[str]]:
    """Returns the operation and the status of each response."""
    log = served.folder / "statuses"
    command = [sys.executable, "-m", "schemathesis.cli", "--config-file", str(HERE / "schemathesis.toml"), "run",
               str(document), "--url", f"http://{served.address}", "--seed", os.environ.get("SEED", "1"),
               "--max-examples", os.environ.get("EXAMPLES", "30")]
    environment = {**os.environ, "PYTHONPATH": f"{HERE}:{HERE.parent}", "SCHEMATHESIS_HOOKS": "hooks",
                   "NO_PROXY": "127.0.0.1", "PYTHONHASHSEED": "0", "HTTP_ADDRESS": served.address,
                   "STATUS_LOG": str(log)}
    # schemathesis reads a tail until it has an event.
    with repeating(lambda: write(served.address), 20):
        run = subprocess.run(bound(command), cwd=served.folder, env=environment, capture_output=True, text=True)
        assert run.returncode == 0, run.stdout + run.stderr
    return [line.split() for line in log.read_text().splitlines()]


def main(binary: str) -> None:
    with single_broker(binary) as served:
        file = os.environ.get("OPENAPI")
        document = json.loads(Path(file).read_text()) if file else succeed(served.address, "GET", "/openapi.json")
        # schemathesis leaves out the route from which it has read the document.
        (served.folder / "document.json").write_text(json.dumps(document))
        output([binary, "acl", "mode", "log", "-b", served.kafka_address])
        # The document's example resends the letters of this group.
        output([binary, "group", "config", "mail", "errors.deadletterqueue.topic.name=dlq.mail",
                "-b", served.kafka_address])
        producer = open_transaction(served.kafka_address, TRANSACTION, "held", [0], 600_000)
        responses = fuzz(served, served.folder / "document.json")
        del producer
    statuses = ", ".join(f"{count} of {it}" for it, count in sorted(Counter(it for _, it in responses).items()))
    print(f"   schemathesis finds no 5xx and no departure from the document | {statuses} | held")
    items = document["paths"].values()
    operations = {it["operationId"] for item in items for method, it in item.items() if method != "parameters"}
    unreached = operations - {name for name, status in responses if status.startswith("2")}
    assert operations and not unreached, f"these operations never succeeded: {unreached}"
    print(f"   each operation has succeeded | {len(operations)} operations | held")


if __name__ == "__main__":
    main(sys.argv[1])
