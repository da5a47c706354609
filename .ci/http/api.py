"""A small client of the HTTP API. It imports no module of ours: hypothesis would draw inputs from their constants."""
import json
from collections.abc import Iterator, Mapping
from contextlib import closing
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import Any, NamedTuple

TOPIC = "clicks"
PARTITIONS = range(3)
# The id of a transaction that is open when the conformance run begins.
TRANSACTION = "importer"
PATIENCE_SECONDS = 120
JSON = {"Content-Type": "application/json"}
# What a request raises when its broker dies or does not answer in time.
BROKEN = (OSError, HTTPException)


class Answer(NamedTuple):
    status: int
    text: str

    @property
    def json(self) -> Any:
        return json.loads(self.text)


def call(address: str, method: str, path: str, body: object = None, headers: Mapping[str, str] = JSON,
         timeout: float = PATIENCE_SECONDS) -> Answer:
    """One request on its own connection. A dict is sent as JSON, and a list of bytes in chunks."""
    with closing(HTTPConnection(address, timeout=timeout)) as connection:
        payload: Any = json.dumps(body).encode() if isinstance(body, dict) else body
        connection.request(method, path, payload, headers)
        response = connection.getresponse()
        return Answer(response.status, response.read().decode())


def succeed(address: str, method: str, path: str, body: object = None) -> Any:
    answer = call(address, method, path, body)
    assert answer.status < 300, f"{method} {path}: {answer}"
    return answer.json if answer.text else None


def events(response: HTTPResponse) -> Iterator[dict[str, str]]:
    """The fields of each server-sent event that has arrived whole."""
    fields: dict[str, str] = {}
    for line in response:
        if line == b"\n":
            yield fields
            fields = {}
        else:
            name, _, value = line.decode().rstrip("\n").partition(": ")
            fields[name] = value
