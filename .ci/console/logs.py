"""Shows the console logs that are slow to make on a broker. The browser gets their responses from this script."""
import json
from base64 import b64encode
from collections.abc import Iterable
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from harness.process import held
from playwright.sync_api import Browser, Route, expect
from viewer import Viewer

# What compaction has left: a dense start, a long gap, and a few records.
SPARSE = [*range(10_000), *range(10**8, 10**8 + 3)]
READS_MAX = 100


def record(offset: int, text: str) -> dict[str, Any]:
    return {"partition": 0, "offset": offset, "timestamp": 0, "key": None, "value": b64encode(text.encode()).decode()}


def shows(viewer: Viewer, values: Iterable[object]) -> None:
    expect(viewer.page.locator("summary .value")).to_have_text([str(it) for it in values])


def sparse(viewer: Viewer) -> None:
    reads: list[int] = []

    def topic(route: Route) -> None:
        data = route.fetch().json()
        data["partitions"][0].update(start="0", stable=str(SPARSE[-1] + 1), end=str(SPARSE[-1] + 1))
        route.fulfill(json=data)

    def records(route: Route) -> None:
        query = dict(parse_qsl(urlsplit(route.request.url).query))
        reads.append(int(query["offset"]))
        if len(reads) > READS_MAX:
            route.fulfill(status=400, json={"message": "too many reads"})
        else:
            page = [it for it in SPARSE if it >= reads[-1]][:int(query["max_records"])]
            route.fulfill(json=[record(it, str(it)) for it in page])

    viewer.page.route("**/ui/api/topic?*", topic)
    viewer.page.route("**/partitions/0/records?*", records)
    viewer.open("topic", name="inbox", tab="records")
    shows(viewer, SPARSE[::-1][:50])
    viewer.page.unroute_all(behavior="wait")
    held(f"the newest records, across a gap of 100 million offsets, in {len(reads)} reads")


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
    sparse(viewer)
    truncated(viewer)
    assert not viewer.faults, viewer.faults
    viewer.page.close()
