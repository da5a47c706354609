"""Each client writes an order in each format, and all read it.

A client is a program that takes the registry's URL, the folder of the schemas and a file with protoc's descriptors. It
answers each line of JSON with one. A line has a `format` and a `topic`, and an order to `write` or the hex of a value
to `read`. With `reference`, the client first registers the address and the order that refers to it. Otherwise it has
only its defaults.
"""
import json
import sys
from pathlib import Path
from typing import Any

import protoc
from harness.broker import Broker
from harness.process import held, output
from registry import HERE, TOOLS, Registry, served

CLIENTS = {
    "python": [sys.executable, str(HERE / "client.py")],
    "javascript": ["env", f"NODE_PATH={TOOLS}/node_modules", "node", str(HERE / "client.js")],
    "go": [str(TOOLS / "go-client"), "confluent"],
    "franz-go": [str(TOOLS / "go-client"), "franz"],
}
REFERENCES = {"avro": "shop.Address", "json": "address.json"}
FORMATS = (*REFERENCES, "protobuf")


def order(client: str) -> dict[str, Any]:
    return {"id": 7, "client": client, "address": {"city": "Köln"}}


def jobs(client: str) -> list[dict[str, Any]]:
    """With references, all clients share a subject. Protobuf's serializers register their imports by default."""
    shared = [{"format": it, "topic": it, "reference": REFERENCES.get(it)} for it in FORMATS]
    # franz-go derives no schema.
    own = [{"format": it, "topic": f"{it}-{client}"} for it in REFERENCES if client != "franz-go"]
    return [it | {"write": order(client)} for it in shared + own]


def written_by_seedlog(broker: Broker, registry: Registry) -> list[tuple[dict[str, Any], bytes]]:
    for it in FORMATS:
        flags = [f"--value-subject={it}-value", *["--value-message=Order"] * (it == "protobuf")]
        broker.seedlog("produce", "own", *flags, "--registry", registry.url, text=json.dumps(order("seedlog")))
    sent = [{"format": it, "topic": it, "write": order("seedlog")} for it in FORMATS]
    return [*zip(sent, registry.read("own", "binary"), strict=True)]


def run(binary: str, folder: Path) -> None:
    (folder / "descriptors").write_bytes(protoc.compile_file(HERE / "schemas/order.proto").SerializeToString())
    with served(binary, folder) as (broker, registry):
        def ask(client: str, lines: list[dict[str, Any]]) -> list[Any]:
            argv = [*CLIENTS[client], registry.url, str(HERE / "schemas"), str(folder / "descriptors")]
            return [json.loads(it) for it in output(argv, "".join(json.dumps(it) + "\n" for it in lines)).splitlines()]

        written = [(job, bytes.fromhex(value)) for it in CLIENTS
                   for job, value in zip(jobs(it), ask(it, jobs(it)), strict=True)]
        for it in FORMATS:
            versions = registry.succeed("GET", f"/schemas?subjectPrefix={it}-value")
            assert len(versions) == 1 and versions[0]["references"], versions
        written += written_by_seedlog(broker, registry)
        orders = [job["write"] for job, _ in written]
        lines = [{"format": it["format"], "topic": it["topic"], "read": value.hex()} for it, value in written]
        for client in CLIENTS:
            read = ask(client, lines)
            assert read == orders, f"{client} reads {read}"
            held(f"{client} registers its schemas, and reads {len(read)} records of all clients and formats")
        registry.write("all", [value for _, value in written])
        printed = broker.seedlog("consume", "all", "--until-end", "--decode", "--registry", registry.url)
        typed = [it["write"] | ({"@type": "shop.Order"} if it["format"] == "protobuf" else {}) for it, _ in written]
        assert [json.loads(it) for it in printed.splitlines()] == registry.read("all", "decoded") == typed, printed
        held("the command line and the HTTP API decode them all")
