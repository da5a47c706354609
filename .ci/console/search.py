"""Finds one record among many partitions, and then reads, copies, downloads and resends records."""
import json
import struct
from pathlib import Path

from confluent_kafka import Producer
from harness.clients import client
from harness.process import held, output
from playwright.sync_api import Route, expect
from shop import Shop
from viewer import Viewer

PARTITIONS, RECORDS, WANTED = 200, 40_000, 123
FRAMED = b"\0\0\0\0\x07" + json.dumps({"city": "Köln", "deep": {"a": {"b": {"c": [1, None]}}}}).encode()
LATIN_1 = b"Gr\xfc\xdfe\0\x01\r"


def fill(shop: Shop) -> None:
    shop.cluster.create("wide", PARTITIONS)
    shop.cluster.create("mixed", 1)
    producer = Producer(client(shop.cluster.addresses, linger_ms=100))
    for nth in range(RECORDS):
        producer.produce("wide", json.dumps({"user": {"id": nth, "city": "Köln"}}), partition=nth % PARTITIONS)
    producer.produce("mixed", FRAMED, struct.pack(">q", 42))
    producer.produce("mixed", LATIN_1, b"", headers=[("raw", b"\xff\n"), ("none", None)])
    assert producer.flush(120) == 0


def needle(viewer: Viewer) -> None:
    viewer.open("topic", name="wide")
    # The page before may have 50 records too.
    viewer.sees('{"user": {"id":')
    expect(viewer.values).to_have_count(50)
    viewer.page.keyboard.press("/")
    viewer.page.keyboard.type(f"user.id = {WANTED} and köln\n")
    viewer.sees(f"1 found in {RECORDS:,} offsets")
    viewer.page.reload()
    expect(viewer.values).to_contain_text([f'"id": {WANTED},'])
    expect(viewer.page.locator("[name=filter]")).to_have_value(f"user.id = {WANTED} and köln")
    viewer.sees('"city": "Köln"')
    viewer.check("search")
    held(f"one record of {RECORDS:,} in {PARTITIONS} partitions is found by a field; the address keeps the search")


def stopped(viewer: Viewer) -> None:
    """The first page is real. The stage holds the second back, so that the search cannot end first."""
    routes: list[Route] = []

    def first_only(route: Route) -> None:
        routes.append(route)
        if len(routes) == 1:
            route.fulfill(json=route.fetch().json() | {"cursor": "more", "searched": 10_000, "remaining": 30_000})

    viewer.page.route("**/records:search?*", first_only)
    viewer.open("topic", name="wide", filter="absent")
    viewer.sees("0 found in 10,000 of 40,000 offsets")
    viewer.check("searching")
    with viewer.page.expect_event("requestfailed", lambda it: "records:search" in it.url):
        viewer.press("Stop")
    expect(viewer.page.get_by_role("button", name="Search further")).to_be_visible()
    viewer.page.unroute_all(behavior="ignoreErrors")
    held("a search shows its progress, and stops")


def formats(viewer: Viewer) -> None:
    viewer.open("topic", name="mixed", order="oldest")
    expect(viewer.page.locator("summary .key")).to_have_text(["42", "empty"])
    for line in viewer.values.all():
        line.click()
    framed, latin_1 = (viewer.page.locator(".record-body").nth(it) for it in range(2))
    expect(framed).to_contain_text("schema id 7")
    expect(framed.get_by_text("null")).to_be_hidden()
    framed.locator("summary", has_text='"b"').press("Enter")
    framed.locator("summary", has_text='"c"').press("Enter")
    expect(framed.get_by_text("null")).to_be_visible()
    expect(latin_1.locator(".hex")).to_have_text("0000 47 72 fc df 65 00 01 0d Gr··e···")
    viewer.check("formats")
    viewer.page.get_by_label("Keys as").select_option("hex")
    expect(viewer.page.locator("summary .key").first).to_have_text("hex 00 00 00 00 00 00 00 2a")
    held("keys and values show as numbers, folded JSON with a schema id, and hex beside text")


def copies(viewer: Viewer, shop: Shop) -> None:
    def lines(topic: str) -> list[dict[str, object]]:
        text = shop.cluster.seedlog("consume", topic, "--until-end", "-o", "json")
        return [json.loads(it) for it in text.split("\n") if it]

    def press_last(name: str) -> None:
        viewer.page.get_by_role("button", name=name, exact=True).last.press("Enter")

    with viewer.page.expect_download() as download:
        viewer.press("Download 2 records")
    argv = [shop.cluster.binary, "produce", "copied", "-o", "json", "-b", shop.cluster.addresses]
    output(argv, Path(download.value.path()).read_text())
    assert lines("copied") == lines("mixed"), lines("copied")
    viewer.page.context.grant_permissions(["clipboard-read"])
    press_last("Copy record")
    assert json.loads(viewer.page.evaluate("navigator.clipboard.readText()")) == lines("mixed")[1] | {"topic": "mixed"}
    held("a download imports as the same records, and a copy has the same line")
    press_last("Copy link")
    link = viewer.page.evaluate("navigator.clipboard.readText()")
    press_last("Edit and send")
    expect(viewer.page.locator("[name=value]")).to_be_focused()
    viewer.page.keyboard.press("Control+End")
    viewer.page.keyboard.type(" ff")
    viewer.press("Send")
    expect(viewer.values).to_have_count(3)
    viewer.check("resend")
    _, original, resent = lines("mixed")
    assert [resent[it] for it in ("key", "headers")] == [original[it] for it in ("key", "headers")], resent
    assert resent["value"] == {"base64": "R3L832UAAQ3/"}, resent
    viewer.page.goto(link)
    expect(viewer.values).to_have_text(["hex 47 72 fc df 65 00 01 0d"])
    held("an edited record is sent with its other bytes unchanged, and a link opens one record")


def slips(viewer: Viewer, shop: Shop) -> None:
    def produce(topic: str, lines: str) -> None:
        output([shop.cluster.binary, "produce", topic, "-o", "json", "-b", shop.cluster.addresses], lines)

    def lines(topic: str) -> list[str]:
        return sorted(shop.cluster.seedlog("consume", topic, "--until-end", "-o", "json").splitlines())

    for topic in ("keyed", "restored"):
        shop.cluster.create(topic, 6)
    versions = [("ann", {"state": "open"}), ("ann", {"state": "paid"}), ("ann", None), ("bob", "v1"), ("bob", "v2")]
    produce("keyed", "".join(json.dumps({"key": key, "value": value}) + "\n" for key, value in versions))
    viewer.open("topic", name="keyed")
    with viewer.page.expect_download() as download:
        viewer.press("Download 5 records")
    produce("restored", Path(download.value.path()).read_text())
    assert lines("restored") == lines("keyed"), lines("restored")
    held("a download of the newest records imports in the order of the log")
    viewer.open("topic", name="keyed", filter="total > 1,000")
    viewer.sees("total > 1000.5")
    viewer.open("topic", name="keyed", start=1799035610613)
    viewer.sees("give that time as 2027-01-04T04:06:50.613Z")
    viewer.press("Trim")
    viewer.page.get_by_label("Delete before").fill("1799035610")
    expect(viewer.page.get_by_role("dialog")).to_contain_text("give that time as 2027-01-04T04:06:50Z")
    viewer.press("Close")
    viewer.open("topic", name="keyed", filter="key = 'ann' AND NOT ($.state <> paid OR value = null)")
    expect(viewer.values).to_have_text(['{"state": "paid"}'])
    held("a filter takes the usual spellings; a foreign comparison, and a time in place of an offset, are refused")
    viewer.press("Edit and send")
    key, partition = (viewer.page.locator(f"form.send [name={it}]") for it in ("key", "to"))
    copied = partition.input_value()
    assert copied, "the copy has no partition"
    for typed, wanted in (("cy", ""), ("ann", copied), ("cy", "")):
        key.fill(typed)
        expect(partition).to_have_value(wanted)
    viewer.press("Send")
    viewer.sees("Written to partition 4 ")
    partition.fill("5")
    key.fill("dan")
    viewer.press("Send")
    viewer.sees("Written to partition 5 ")
    held("a copy with another key goes to that key's partition, unless the viewer has typed one")


def run(viewer: Viewer, shop: Shop) -> None:
    fill(shop)
    needle(viewer)
    stopped(viewer)
    formats(viewer)
    copies(viewer, shop)
    slips(viewer, shop)
    shop.cluster.seedlog("topic", "rm", "wide", "mixed", "copied", "keyed", "restored")
