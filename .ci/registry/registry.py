"""A broker with a registry, and requests to it."""
import base64
import json
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from harness import ROOT
from harness.broker import Broker, dev
from harness.process import free_port

HERE = Path(__file__).resolve().parent
TOOLS = ROOT / "target/registry"
SEED = int(os.environ.get("SEED", "1"))


class Registry:
    """One connection to an HTTP listener."""

    def __init__(self, address: str, timeout: float = 60) -> None:
        self.url, self.connection = f"http://{address}", HTTPConnection(address, timeout=timeout)

    def call(self, method: str, path: str, body: object = None, form: str = "json") -> tuple[int, Any]:
        headers = {"Content-Type": "application/json" if form == "json" else f"application/vnd.kafka.{form}.v2+json"}
        try:
            self.connection.request(method, path, None if body is None else json.dumps(body), headers)
            response = self.connection.getresponse()
            return response.status, json.loads(response.read())
        except BaseException:
            self.connection.close()
            raise

    def succeed(self, method: str, path: str, body: object = None, form: str = "json") -> Any:
        status, answer = self.call(method, path, body, form)
        assert status == 200, f"{method} {path} {body}: {answer}"
        return answer

    def write(self, topic: str, values: Sequence[bytes]) -> None:
        records = [{"value": base64.b64encode(it).decode()} for it in values]
        self.succeed("POST", f"/topics/{topic}", {"records": records}, "binary")

    def read(self, topic: str, form: str) -> list[Any]:
        """All values of a topic with one partition. None of them may fail to decode."""
        end = self.succeed("GET", f"/topics/{topic}/partitions/0/offsets")["end_offset"]
        records: list[Any] = []
        while len(records) < end:
            records += self.succeed("GET", f"/topics/{topic}/partitions/0/records?format={form}&offset={len(records)}")
        failed = [it for it in records if "schema_error" in it]
        assert not failed, failed[0]
        return [base64.b64decode(it["value"]) if form == "binary" else it["value"] for it in records]


def framed(schema_id: int, encoded: bytes) -> bytes:
    return b"\0" + schema_id.to_bytes(4, "big") + encoded


@contextmanager
def served(binary: str, folder: Path) -> Iterator[tuple[Broker, Registry]]:
    port = free_port()
    with dev(binary, folder, f"--http-port={port}") as broker:
        yield broker, Registry(f"127.0.0.1:{port}")
