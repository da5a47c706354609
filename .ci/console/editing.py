"""Edits records and sends them again. All that the viewer has not touched must stay as it was."""
import json
import os
from base64 import b64encode

from desk import Desk
from harness import jvm
from harness.process import held, output
from playwright.sync_api import expect

ID, NOTE = {"name": "id", "type": "long"}, {"name": "note", "type": ["null", "string"], "default": None}
PAID = {"name": "paid", "type": "boolean", "default": False}


def register(desk: Desk, subject: str, *fields: object) -> int:
    schema = json.dumps({"type": "record", "name": subject, "fields": fields})
    return int(desk.http("POST", f"/subjects/{subject}/versions", {"schema": schema})["id"])


def binary(data: bytes) -> dict[str, str]:
    return {"base64": b64encode(data).decode()}


def prefix(schema_id: int) -> bytes:
    return schema_id.to_bytes(5)


def edit(desk: Desk, topic: str, offset: int) -> None:
    desk.viewer.open("topics")
    desk.viewer.open("topic", name=topic, start=offset, end=offset + 1)
    desk.viewer.press("Edit and send")


def own_schema(desk: Desk) -> None:
    """The subjects have the records' names, and not the topic's. Each has a later version."""
    key_id, value_id = register(desk, "Key", ID), register(desk, "Order", ID, NOTE)
    for subject, fields in (("Key", (ID, PAID)), ("Order", (ID, NOTE, PAID))):
        register(desk, subject, *fields)
    key, value = binary(prefix(key_id) + b"\x02"), b"\x0e\x02\x02a"
    desk.write("orders", [{"key": key, "value": binary(prefix(value_id) + value)}])
    desk.write("by-header", [{"key": key, "value": binary(value),
                              "headers": [["__value_schema_id", binary(prefix(value_id))]]}])
    for offset, topic in enumerate(("orders", "by-header"), 1):
        edit(desk, topic, 0)
        desk.viewer.page.locator("[name=value]").fill(f'{{"id": {2**53 + offset}, "note": "é"}}')
        desk.viewer.page.locator("[name=key]").fill('{"id": 2}')
        desk.viewer.press("Send")
        desk.viewer.sees("Written to partition 0 at offset 1")
    desk.viewer.check("edit-own-schema")
    desk.write("orders", desk.read("by-header")[1:])
    assert desk.read("orders")[2]["headers"] == []
    read = output(jvm.java(os.environ["CLASS_PATH"], "-Dstdout.encoding=UTF-8", "ReadAvro", desk.broker.addr,
                           desk.viewer.url, "orders", "3"))
    edited = [f'{key_id} {{"id": 2}}\t{value_id} {{"id": {2**53 + it}, "note": "é"}}' for it in (1, 2)]
    assert read.splitlines()[1:] == edited, read
    held("an edited record keeps its own schema ids, and Java's Avro reads it")


def headers(desk: Desk) -> None:
    before = [["ce:type", "paid"], ["trace", binary(b"\xff\x00")], [" none", None], ["empty", ""], ["ce:type", " a\n"]]
    desk.write("events", [{"value": "v", "headers": before}])
    edit(desk, "events", 0)
    values = desk.viewer.page.get_by_label("Its value")
    values.nth(0).fill("refunded")
    values.nth(1).fill("ff 01")
    desk.viewer.check("edit-headers")
    desk.viewer.press("Send")
    desk.viewer.sees("at offset 1")
    after = desk.read("events")[1]["headers"]
    assert after == [["ce:type", "refunded"], ["trace", binary(b"\xff\x01")], *before[2:]], after
    held("an edited header keeps its name and its encoding, and the others keep their bytes")


def double_click(desk: Desk) -> None:
    desk.run("topic create once")
    desk.viewer.open("topic", name="once")
    desk.viewer.press("Send a record")
    page = desk.viewer.page
    page.locator("[name=value]").fill("first")
    send = page.get_by_role("button", name="Send", exact=True)
    send.click()
    desk.viewer.sees("at offset 0")
    send.click(force=True)
    page.locator("[name=key]").press("Enter")
    page.locator("[name=value]").fill("second")
    send.click()
    expect(desk.viewer.values.first).to_have_text("second")
    assert [it["value"] for it in desk.read("once")] == ["first", "second"]
    page.get_by_role("button", name="Send again").dblclick(delay=100)
    desk.viewer.sees("at offset 2")
    page.locator("[name=value]").fill("last")
    send.click()
    expect(desk.viewer.values).to_have_text(["last", "second", "second", "first"])
    held("a second click writes nothing, and Send again writes once")


STEPS = (own_schema, headers, double_click)
