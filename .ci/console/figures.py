"""Checks what the pages say of sizes, lag, bytes and schemas, and what their addresses and downloads keep."""
import json
import re
from pathlib import Path

from desk import Desk
from editing import ID, NOTE, binary, prefix, register
from harness.process import held, wait_until
from playwright.sync_api import expect


def archived(desk: Desk) -> None:
    desk.run("topic create cold -c remote.storage.enable=true -c local.retention.ms=1")
    desk.run("produce cold", ("x" * 300 + "\n") * 10)
    wait_until("an empty disk", lambda: "local_start=10" in desk.run("topic describe cold"))
    desk.viewer.open("topics")
    expect(desk.viewer.row("cold")).to_contain_text(re.compile(r"0 B on disk\s*3\.\d KiB archived"))
    held("the list of topics has the size of an archive")


def lag(desk: Desk) -> None:
    desk.run("produce short", "x\n" * 10)
    desk.run("group reset slow --topic short --to 1 --execute")
    desk.run("topic trim short --to 7 --execute")
    desk.viewer.open("groups")
    expect(desk.viewer.row("slow")).to_contain_text("Unread records deleted 3")
    desk.viewer.check("groups-deleted")
    desk.viewer.open("group", id="slow")
    expect(desk.viewer.figure("Lag")).to_have_text("3")
    desk.viewer.sees("has deleted 6 records that the group had not read")
    held("a lag has only the records that are left, and the page names the others")


def undecoded(desk: Desk) -> None:
    gone = register(desk, "Gone", {"name": "text", "type": "string"})
    values = (prefix(gone) + b"\x04ab", prefix(42) + b"plain text", (42).to_bytes(8))
    desk.write("bytes", [{"value": binary(it)} for it in values])
    for query in ("", "?permanent=true"):
        desk.http("DELETE", f"/subjects/Gone{query}")
    desk.viewer.open("topic", name="bytes", order="oldest")
    shown = [f"Not decoded hex {it.hex(' ')}" for it in values[:2]]
    expect(desk.viewer.values).to_have_text([*shown, "42"])
    desk.viewer.open("topic", name="bytes", order="oldest", raw="true")
    expect(desk.viewer.values.nth(1)).to_have_text(f"hex {values[1].hex(' ')}")
    desk.viewer.page.get_by_label("Values as").select_option("text")
    expect(desk.viewer.values.nth(1)).to_have_text(r"\u{0}" * 4 + "*plain text")
    held("a record whose schema is deleted has a warning, and bytes that only look like a prefix all show")


def versions(desk: Desk) -> None:
    viewer = desk.viewer
    first = register(desk, "Bill", ID, NOTE)
    register(desk, "Bill", ID, NOTE | {"type": ["null", "string", "long"]})
    register(desk, "Bill", ID | {"default": 2**53 + 1}, NOTE | {"type": ["null", "string", "long"]})
    desk.write("bills", [{"value": binary(prefix(first) + b"\x02\x00")}])
    viewer.open("topic", name="bills")
    expect(viewer.values).to_have_text([f'schema {first} {{"id":1,"note":null}}'])
    viewer.values.click()
    viewer.page.get_by_role("link", name=f"schema id {first}").click()
    expect(viewer.figure("Version")).to_have_text("1")
    expect(viewer.card("Schema").get_by_text('"string"')).to_be_visible()
    viewer.page.get_by_role("link", name="Version 3").click()
    added = viewer.card("Changes").locator(".good")
    expect(added).to_contain_text([f'"default": {2**53 + 1}'])
    expect(added.filter(has_text=re.compile(r'^\+ +"long"'))).to_have_count(0)
    viewer.page.get_by_label("Compare with").select_option("1")
    expect(added.last).to_have_text('+ "long"')
    viewer.check("schema-changes")
    held("a record's schema id leads to its version, whose unions are open, and two versions are compared")


def level(desk: Desk) -> None:
    register(desk, "Level", ID)
    desk.viewer.open("subject", name="Level")
    expect(desk.viewer.figure("Compatibility")).to_have_text("BACKWARD")
    desk.http("PUT", "/config/Level", {"compatibility": "NONE"})
    expect(desk.viewer.figure("Compatibility")).to_have_text("NONE")
    held("a subject's page follows its level")


def download(desk: Desk) -> None:
    desk.run("topic create many -p 2 -c retention.ms=-1")
    desk.write("many", [{"value": {"n": it}, "partition": it % 2, "timestamp": 10**12 + it * 7919 % 3000}
                        for it in range(3000)])
    desk.viewer.open("topic", name="many", filter="n >= 400")
    with desk.viewer.page.expect_download() as saved:
        desk.viewer.press("Download all")
    lines = [json.loads(it) for it in Path(saved.value.path()).read_text().splitlines()]
    for partition in range(2):
        numbers = [json.loads(it["value"])["n"] for it in lines if it["partition"] == partition]
        assert numbers == list(range(400 + partition, 3000, 2)), numbers
    held("a search with 2,600 matches is downloaded whole, in the order of each partition")


def addresses(desk: Desk) -> None:
    viewer, page = desk.viewer, desk.viewer.page
    desk.run("topic create other")
    desk.run("produce kept", "A\n")
    viewer.open("topics")
    page.get_by_label("Filter topics").press_sequentially("kep")
    viewer.row("kept").get_by_role("link").click()
    page.get_by_label("Values as").select_option("hex")
    viewer.press("Search")
    page.reload()
    expect(viewer.values).to_have_text(["hex 41"])
    for _ in range(2):
        page.go_back()
    expect(page.get_by_label("Filter topics")).to_have_value("kep")
    expect(page.locator("tbody tr")).to_have_count(1)
    page.get_by_role("link", name="Topics").click()
    expect(viewer.row("other")).to_be_visible()
    held("Back keeps a list's filter, and the address keeps the formats")


STEPS = (archived, lag, undecoded, versions, level, download, addresses)
