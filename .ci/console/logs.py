"""Shows the console logs that are slow to make on a broker. The browser gets their responses from this script."""
import json
from base64 import b64encode
from collections.abc import Iterable
from typing import Any

from harness.process import held
from playwright.sync_api import Browser, expect
from viewer import Viewer

# The first offset that a double cannot hold.
HUGE = 2**53 + 1


def record(offset: int, text: str) -> dict[str, Any]:
    return {"partition": 0, "offset": offset, "timestamp": 0, "key": None, "value": b64encode(text.encode()).decode()}


def shows(viewer: Viewer, values: Iterable[object]) -> None:
    expect(viewer.page.locator("summary .value")).to_have_text([str(it) for it in values])


def huge(viewer: Viewer) -> None:
    records = [record(it, str(it)) | {"topic": "inbox"} for it in (HUGE, HUGE - 1)]
    page = {"records": records, "cursor": None, "searched": HUGE, "remaining": 0, "offline_partitions": []}
    viewer.page.route("**/records:search?*", lambda it: it.fulfill(json=page), times=1)
    viewer.open("topic", name="inbox")
    expect(viewer.page.locator("summary .long")).to_have_text([f"{HUGE:,}", f"{HUGE - 1:,}"])
    viewer.values.first.click()
    viewer.page.context.grant_permissions(["clipboard-read"])
    viewer.press("Copy record")
    assert json.loads(viewer.page.evaluate("navigator.clipboard.readText()"))["offset"] == HUGE
    viewer.press("Copy link")
    with viewer.page.expect_request("**/records:search?*") as request:
        viewer.page.goto(viewer.page.evaluate("navigator.clipboard.readText()"))
    body = json.loads(request.value.post_data or "")
    assert (body["start"], body["end"]) == (str(HUGE), str(HUGE + 1)), body
    held("an offset beyond 2^53 stays exact in the list, in a copy and in a link")


def truncated(viewer: Viewer) -> None:
    before, lost, new = (f"data: {json.dumps(record(*it))}\n\n" for it in ((899, "kept"), (999, "lost"), (900, "new")))
    gap = f"event: gap\ndata: {json.dumps({'partition': 0, 'from': 1000, 'to': 900})}\n\n"
    body = before + lost + gap + new + new
    viewer.page.route("**/events?*", lambda it: it.fulfill(content_type="text/event-stream", body=body), times=1)
    viewer.open("topic", name="inbox", tab="tail")
    shows(viewer, ["new", "kept"])
    held("the tail shows the records after a truncation, once each")


def run(browser: Browser, url: str) -> None:
    viewer = Viewer(browser, url)
    huge(viewer)
    truncated(viewer)
    assert not viewer.faults, viewer.faults
    viewer.page.close()
