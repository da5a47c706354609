"""Calls the HTTP API from two pages on loopback ports. The brokers list the origin of only one."""
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from harness.process import free_port, held
from playwright.sync_api import Browser

# Returns the status, which is 0 if the browser hides the response, or the name of the error.
FETCH = "([url, options]) => fetch(url, options).then((it) => it.status, (it) => it.name)"


class BlankPage(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(b"<!doctype html><title>An app</title>")

    def log_message(self, format: str, *args: object) -> None:
        pass


@contextmanager
def site() -> Iterator[str]:
    """Yields the origin of a server with one blank page."""
    with ThreadingHTTPServer(("127.0.0.1", free_port()), BlankPage) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def run(browser: Browser, api: str, listed: str, other: str) -> None:
    page, partition = browser.new_page(), f"{api}/topics/ledger/partitions/0"

    def produce(value: str, content_type: str = "application/json", mode: str = "cors") -> object:
        body = f'{{"records":[{{"value":"{value}"}}]}}'
        options = {"method": "POST", "mode": mode, "headers": {"Content-Type": content_type}, "body": body}
        return page.evaluate(FETCH, [partition, options])

    def written() -> list[str]:
        return [it["value"] for it in page.request.get(f"{partition}/records").json()]

    page.goto(listed)
    assert produce("listed") == 200
    assert page.evaluate(FETCH, [f"{partition}/records", {}]) == 200
    assert written() == ["listed"], written()
    held("fetch() from a listed origin produces and reads")
    page.goto(other)
    assert produce("other") == "TypeError"
    # The browser sends this one without a preflight. The broker refuses both its origin and its content type.
    assert produce("other", "text/plain", "no-cors") in (0, "TypeError")
    assert page.request.post(partition, data={"records": [{"value": "other"}]}, headers={"Origin": other}).status == 403
    for url in (f"{partition}/records", f"{api}/ui/api/cluster"):
        assert page.evaluate(FETCH, [url, {}]) == "TypeError"
    assert written() == ["listed"], written()
    held("fetch() from another origin neither produces nor reads")
    page.close()
