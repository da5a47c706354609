"""Compares generated Protobuf schemas with what protoc makes of them, and their records with Google's runtime."""
import base64
import difflib
import json
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import protoc
from avro_cases import zigzag
from google.protobuf import descriptor_pb2, json_format, message_factory
from harness.process import held
from protobuf_cases import Generator, damaged, fill
from registry import SEED, Registry, framed, served

SCHEMAS = 500
# Unlike protoc, Seedlog's parser allows an empty statement in `extend`, and only identifiers as reserved names.
DIFFERENCES = re.compile(r'^extend .*[{;] ;|reserved "(?![a-z_]\w*")', re.MULTILINE | re.IGNORECASE)


def compiled(folder: Path, text: str) -> Any:
    (folder / "default").write_text(text)
    return protoc.compile_file(folder / "default")


def offer(registry: Registry, path: str, text: str) -> tuple[int, Any]:
    return registry.call("POST", path, {"schemaType": "PROTOBUF", "schema": text})


def described(file: Any, serialized: bytes) -> list[str]:
    """The lines of a descriptor, with its custom options. A stored schema sorts its imports."""
    try:
        form = message_factory.GetMessageClass(file.pool.FindMessageTypeByName("google.protobuf.FileDescriptorProto"))
    except KeyError:
        form = descriptor_pb2.FileDescriptorProto
    descriptor = form.FromString(serialized)
    descriptor.dependency.sort()
    return str(descriptor).splitlines()


def register(registry: Registry, folder: Path, subject: str, text: str) -> tuple[int, Any]:
    """Registers a schema, checks each form of it, and returns its id and protoc's descriptor."""
    files = compiled(folder, text)
    assert files, f"the generator is wrong: {text}"
    status, added = offer(registry, f"/subjects/{subject}/versions", text)
    assert status == 200, f"{text}\n{added}"
    file, theirs = protoc.load(files), files.file[-1].SerializeToString()
    stored = registry.succeed("GET", f"/schemas/ids/{added['id']}")["schema"]
    again = compiled(folder, stored)
    assert again, stored
    served_form = registry.succeed("GET", f"/schemas/ids/{added['id']}?format=serialized")["schema"]
    for ours in (again.file[-1].SerializeToString(), base64.b64decode(served_form)):
        differences = [*difflib.unified_diff(described(file, theirs), described(file, ours), "protoc", "Seedlog")]
        assert not differences, "\n".join([text, *differences])
    found = offer(registry, f"/subjects/{subject}", base64.b64encode(theirs).decode())
    assert found[1].get("id") == added["id"], f"{text}\n{found}"
    return added["id"], file


def compare_verdicts(registry: Registry, folder: Path, texts: list[tuple[str, str]]) -> None:
    counts: Counter[bool] = Counter()
    wrong = []
    for original, text in texts:
        status, answer = offer(registry, "/compatibility/subjects/absent/versions", text)
        assert status == 200 or answer["error_code"] == 42201, answer
        counts[status == 200] += 1
        if (status == 200) != bool(compiled(folder, text)) and not DIFFERENCES.search(text):
            wrong.append(f"{answer} for {set(text.splitlines()) - set(original.splitlines())}")
    assert not wrong, f"{len(wrong)} verdicts differ:\n" + "\n".join(wrong[:30])
    assert min(counts[True], counts[False]) > len(texts) / 20, counts
    held(f"protoc accepts the same damaged Protobuf schemas, but for the known differences | {dict(counts)}")


def messages(types: Any, path: tuple[int, ...] = ()) -> Iterator[tuple[Any, bytes]]:
    """Each type of message, with the bytes that name it in a record."""
    for index, it in enumerate(types):
        if not it.GetOptions().map_entry:
            yield it, b"".join(map(zigzag, [len(path) + 1, *path, index])) if path or index else b"\0"
            yield from messages(it.nested_types, (*path, index))


def compare_records(registry: Registry, random: Random, schemas: list[tuple[int, Any]]) -> None:
    records = []
    for schema_id, file in schemas:
        names = [it.name for it in descriptor_pb2.FileDescriptorProto.FromString(file.serialized_pb).message_type]
        for descriptor, position in messages([file.message_types_by_name[it] for it in names]):
            fill(random, message := message_factory.GetMessageClass(descriptor)())
            records.append((schema_id, framed(schema_id, position), message))
    registry.write("written", [prefix + message.SerializeToString() for _, prefix, message in records])
    plain = registry.read("written", "decoded")
    for (_, _, message), ours in zip(records, registry.read("written", "protobuf"), strict=True):
        theirs = json_format.MessageToDict(message)
        assert ours.keys() == theirs.keys() and json_format.ParseDict(ours, type(message)()) == message, (ours, theirs)
    held(f"{len(records):,} generated Protobuf records decode as with Google's runtime")
    cluster = registry.succeed("GET", "/v3/clusters")["data"][0]["cluster_id"]
    for (schema_id, _, _), data in zip(records, plain, strict=True):
        value = {"type": "DECODED", "schema_id": schema_id, "data": data}
        registry.succeed("POST", f"/v3/clusters/{cluster}/topics/encoded/records", {"value": value})
    for (_, prefix, message), data, ours in zip(records, plain, registry.read("encoded", "binary"), strict=True):
        assert ours.startswith(prefix) and type(message).FromString(ours[len(prefix):]) == message, json.dumps(data)
    held("Google's runtime reads the same messages after Seedlog has encoded their plain JSON")


def run(binary: str, folder: Path) -> None:
    random = Random(SEED)
    texts = [Generator(random).schema() for _ in range(SCHEMAS)]
    with served(binary, folder) as (_, registry):
        schemas = [register(registry, folder, f"s{nth}", it) for nth, it in enumerate(texts)]
        held(f"{SCHEMAS} generated Protobuf schemas give protoc's descriptors, also from their stored texts")
        compare_records(registry, random, schemas)
        compare_verdicts(registry, folder, [(it, damaged(random, it)) for it in texts for _ in range(2)])
