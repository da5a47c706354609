"""Reads, searches and sends records with schemas, and opens the registry's pages."""
import json

from harness.process import held, output
from playwright.sync_api import expect
from shop import Shop
from viewer import Viewer

MARKUP = "<img src=x onerror=window.ran=1>\u202e"
# A JavaScript number would round it.
ID = 2**53 + 1
FIELDS = [{"name": "id", "type": "long"}, {"name": "note", "type": ["null", "string"], "default": None, "doc": MARKUP}]


def seedlog(shop: Shop, *words: str, text: str = "") -> str:
    return output([shop.cluster.binary, *words, "-b", shop.cluster.addresses, "--registry", shop.urls[2].console], text)


def fill(shop: Shop) -> None:
    shop.cluster.create("bills", 1)
    for subject, fields in (("bills-value", FIELDS[:1]), ("bills-value", FIELDS), (MARKUP, FIELDS)):
        schema = json.dumps({"type": "record", "name": "Bill", "fields": fields})
        seedlog(shop, "schema", "add", subject, "-", "--type=avro", text=schema)
    lines = "".join(json.dumps(it) + "\n" for it in ({"id": 1}, {"id": ID, "note": MARKUP}))
    seedlog(shop, "produce", "bills", "--value-subject=bills-value", text=lines)


def records(viewer: Viewer) -> None:
    viewer.open("topic", name="bills", filter="id > 1")
    expect(viewer.values).to_contain_text([f'{{"id":{ID},"note":"<img'])
    expect(viewer.page.locator(".record-body")).to_contain_text("schema id")
    viewer.check("decoded")
    viewer.open("topic", name="bills", raw="true")
    expect(viewer.values).to_contain_text(["hex 00", "hex 00"])
    held("Avro records show as JSON, a filter tests their fields, and the bytes show on request")


def sends(viewer: Viewer, shop: Shop) -> None:
    viewer.open("topic", name="bills", filter="id > 1")
    expect(viewer.values).to_have_count(1)
    viewer.press("Edit and send")
    value = viewer.page.locator("[name=value]")
    edited = value.input_value().replace('"note":"', '"note":"again')
    value.fill(edited.replace('"note"', '"typo"'))
    viewer.press("Send")
    viewer.sees("has no field typo")
    value.fill(edited)
    viewer.press("Send")
    viewer.sees("Written to partition 0 at offset 2")
    viewer.check("send-with-schema")
    last = seedlog(shop, "consume", "bills", "--until-end", "--decode").splitlines()[-1]
    assert json.loads(last) == {"id": ID, "note": f"again{MARKUP}"}, last
    held("an edited record is encoded with its subject's schema, and one that does not fit is refused")


def subjects(viewer: Viewer) -> None:
    viewer.page.get_by_role("link", name="Schemas").click()
    viewer.sees("2 subjects")
    viewer.check("schemas")
    viewer.page.get_by_role("link", name="<img").click()
    expect(viewer.figure("Type")).to_have_text("AVRO")
    viewer.check("subject")
    viewer.open("subject", name="bills-value")
    expect(viewer.figure("Version")).to_have_text("2")
    viewer.page.get_by_role("link", name="Version 1").click()
    expect(viewer.figure("Version")).to_have_text("1")
    held("the registry's pages show subjects, versions and schemas as text")


def run(viewer: Viewer, shop: Shop) -> None:
    fill(shop)
    records(viewer)
    sends(viewer, shop)
    subjects(viewer)
