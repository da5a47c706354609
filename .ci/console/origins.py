"""Calls the HTTP API from two pages on loopback ports. The brokers list the origin of only one."""
import json
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from harness.process import free_port, held, wait_until
from playwright.sync_api import Browser

# Returns the status, which is 0 if the browser hides the response, or the name of the error.
FETCH = "([url, options]) => fetch(url, options).then((it) => it.status, (it) => it.name)"

# A valid request of each admin route.
ACL = {"resource_type": "TOPIC", "resource_name": "x", "pattern_type": "LITERAL", "principal": "User:x", "host": "*",
       "operation": "READ", "permission": "ALLOW"}
CHANGES: list[tuple[str, str, object]] = [
    ("POST", "topics", {"topic_name": "x"}),
    ("PATCH", "topics/ledger", {"partitions_count": 2}),
    ("DELETE", "topics/ledger", None),
    ("POST", "topics/ledger/configs:alter", {"data": [{"name": "retention.ms", "value": "1"}]}),
    ("PUT", "topics/ledger/configs/retention.ms", {"value": "1"}),
    ("DELETE", "topics/ledger/configs/min.insync.replicas", None),
    ("POST", "topics/ledger/records:delete", {"to": "end"}),
    ("POST", "consumer-groups:reset", {"consumer_group_id": "x", "topic_name": "ledger", "to": "end"}),
    ("POST", "consumer-groups:delete", {"consumer_group_id": "x"}),
    ("POST", "transactions:abort", {"transactional_id": "x"}),
    ("POST", "users:alter", {"name": "x", "password": "x"}),
    ("POST", "users:delete", {"name": "analyst"}),
    ("POST", "quotas:alter", {"entity": {"user": "x"}, "data": [{"name": "producer_byte_rate", "value": 1}]}),
    ("POST", "acls", ACL),
    ("POST", "acls:batch", {"data": [ACL]}),
    ("DELETE", "acls?resource_type=ANY&pattern_type=ANY&operation=ANY&permission=ANY", None),
]


class BlankPage(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()
        self.wfile.write(b"<!doctype html><title>An app</title>")

    def log_message(self, format: str, *args: object) -> None:
        pass


@contextmanager
def site(handler: type[BlankPage] = BlankPage) -> Iterator[str]:
    """Yields the origin of a server, by default with one blank page."""
    with ThreadingHTTPServer(("127.0.0.1", free_port()), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def changes(browser: Browser, api: str, origins: list[str], audit_folder: Path) -> None:
    """The listener has the option admin, and its clients have every right."""
    page = browser.new_page()
    cluster = page.request.get(f"{api}/v3/clusters").json()["data"][0]["metadata"]["self"]
    for origin in origins:
        page.goto(origin)
        for method, path, body in CHANGES:
            options = {"method": method, "body": json.dumps(body)}
            with_type = options | {"headers": {"Content-Type": "application/json"}}
            assert page.evaluate(FETCH, [f"{cluster}/{path}", with_type]) in (403, "TypeError"), path
            assert page.evaluate(FETCH, [f"{cluster}/{path}", options | {"mode": "no-cors"}]) in (0, "TypeError"), path
    # The same request without a page succeeds, and its line follows all earlier ones.
    assert page.request.post(f"{cluster}/topics/ledger/records:delete", data={"to": "start"}).status == 200

    def logged() -> list[str]:
        lines = (it for file in audit_folder.glob("audit-*") for it in file.read_text().splitlines())
        return [it for it in lines if "seedlog-http-admin" in it]

    assert ["0 below 0" in it for it in wait_until("an audit line", logged)] == [True], logged()
    held("no page of another origin causes a change, even if the listener lists that origin")
    page.close()


def behind_proxy(browser: Browser, api: str) -> None:
    """The proxy replaces `Host`, as nginx does by default."""
    class Proxy(BlankPage):
        def do_POST(self) -> None:
            headers = {name: value for name, value in self.headers.items() if name != "Host"}
            with closing(HTTPConnection(api.removeprefix("http://"))) as broker:
                broker.request("POST", self.path, self.rfile.read(int(headers["Content-Length"])), headers)
                self.send_response(broker.getresponse().status)
            self.end_headers()

    page = browser.new_page()
    cluster = page.request.get(f"{api}/v3/clusters").json()["data"][0]["cluster_id"]
    body = json.dumps({"topic_name": "x", "validate_only": True})
    with site(Proxy) as origin:
        page.goto(origin)
        options = {"method": "POST", "headers": {"Content-Type": "application/json"}, "body": body}
        assert page.evaluate(FETCH, [f"/v3/clusters/{cluster}/topics", options]) == 200
    held("a page behind a proxy that rewrites Host may change the cluster")
    page.close()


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
