"""Compares the verdicts on generated pairs of Avro schemas, and the JSON of generated records, with Java Avro's."""
import json
import struct
from collections import Counter
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from avro_cases import Generator, changed, kind
from harness.jvm import java
from harness.process import held, output
from registry import SEED, TOOLS, Registry, framed, served

PAIRS, SCHEMAS_WITH_RECORDS = 4_000, 1_000


class Case(NamedTuple):
    writer: str
    reader: str
    # Empty for a schema that is only `bytes`, whose records Confluent's serializers write without Avro's length.
    records: list[bytes]


def case(random: Random) -> Case:
    generator = Generator(random)
    writer = generator.schema()
    records = [] if kind(writer) == "bytes" else [generator.record(writer) for _ in range(4)]
    return Case(json.dumps(writer), json.dumps(changed(generator, writer)), records)


def ask_java(jobs: list[dict[str, str]]) -> list[Any]:
    argv = java(f"{TOOLS}/classes:{TOOLS}/jars/registry/*", "AvroOracle")
    answers = output(argv, "".join(json.dumps(it) + "\n" for it in jobs)).split("\n")[:-1]
    assert len(answers) == len(jobs)
    return [json.loads(it) for it in answers]


def verdict(registry: Registry, subject: str, reader: str) -> str:
    status, answer = registry.call("POST", f"/compatibility/subjects/{subject}/versions/1", {"schema": reader})
    if status == 200:
        return "COMPATIBLE" if answer["is_compatible"] else "INCOMPATIBLE"
    assert answer["error_code"] == 42201, answer
    return "INVALID"


def compare_verdicts(registry: Registry, cases: list[Case]) -> None:
    expected = ask_java([{"writer": it.writer, "reader": it.reader} for it in cases])
    found = [verdict(registry, f"s{nth}", it.reader) for nth, it in enumerate(cases)]
    wrong = [f"Java says {theirs}, Seedlog {ours}:\n  writer {it.writer}\n  reader {it.reader}"
             for it, theirs, ours in zip(cases, expected, found, strict=True) if theirs != ours]
    assert not wrong, f"{len(wrong)} verdicts differ:\n" + "\n".join(sorted(wrong, key=len)[:8])
    counts = Counter(found)
    assert len(counts) == 3 and min(counts.values()) > PAIRS / 10, counts
    held(f"the verdicts on {PAIRS:,} pairs of Avro schemas are Java's | {dict(counts)}")


def is_same(ours: Any, theirs: Any) -> bool:
    """Java may print a float with more digits than it needs."""
    if isinstance(ours, dict) and isinstance(theirs, dict):
        return ours.keys() == theirs.keys() and all(is_same(ours[it], theirs[it]) for it in ours)
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(is_same, ours, theirs, strict=True))
    if ours != theirs and all(isinstance(it, float) and float(f"{it:.9g}") == it for it in (ours, theirs)):
        return struct.pack("f", ours) == struct.pack("f", theirs)
    return type(ours) is type(theirs) and bool(ours == theirs)


def compare_records(registry: Registry, cases: list[tuple[int, Case]]) -> None:
    records = [(schema_id, it.writer, record) for schema_id, it in cases for record in it.records]
    expected = ask_java([{"writer": writer, "record": record.hex()} for _, writer, record in records])
    registry.write("written", [framed(schema_id, record) for schema_id, _, record in records])
    for (_, writer, record), ours, theirs in zip(records, registry.read("written", "avro"), expected, strict=True):
        assert is_same(ours, theirs), f"{writer} {record.hex()}:\n  Seedlog {ours}\n  Java {theirs}"
    held(f"{len(records):,} generated Avro records decode as in Java")
    # A request's null is a tombstone.
    again = [(it[0], it[1], value) for it, value in zip(records, expected, strict=True) if value is not None]
    for schema_id, _, value in again:
        body = {"value_schema_id": schema_id, "records": [{"value": value}]}
        registry.succeed("POST", "/topics/encoded", body, "avro")
    encoded = zip(again, registry.read("encoded", "binary"), strict=True)
    decoded = ask_java([{"writer": it[1], "record": record[5:].hex()} for it, record in encoded])
    for (_, writer, value), theirs in zip(again, decoded, strict=True):
        assert value == theirs, f"{writer}: Seedlog encodes {value} as what Java reads as {theirs}"
    held(f"Java reads {len(again):,} records that Seedlog has encoded from Java's JSON")


def run(binary: str, folder: Path) -> None:
    random = Random(SEED)
    cases = [case(random) for _ in range(PAIRS)]
    with served(binary, folder) as (_, registry):
        ids = [registry.succeed("POST", f"/subjects/s{nth}/versions", {"schema": it.writer})["id"]
               for nth, it in enumerate(cases)]
        compare_verdicts(registry, cases)
        compare_records(registry, [*zip(ids, cases, strict=True)][:SCHEMAS_WITH_RECORDS])
