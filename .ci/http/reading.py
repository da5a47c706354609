"""A tail and a consumer group, which move to other brokers and note each record that they get."""
import json
import time
from contextlib import closing
from http.client import HTTPConnection
from itertools import cycle
from typing import Any

from api import BROKEN, TOPIC, Answer, call, events
from outcomes import Place

# A tail leaves even a good broker after this time.
STAY_SECONDS = 2


def entry(record: dict[str, Any]) -> tuple[Place, int]:
    return Place(record["partition"], record["offset"]), record["value"]


class Tail:
    def __init__(self, addresses: list[str]) -> None:
        self.addresses, self.last_id, self.resumptions = cycle(addresses), "", 0
        self.seen: set[tuple[Place, int]] = set()

    def follow(self, connection: HTTPConnection) -> None:
        # A broker that ignores the id would start at the end, and miss records.
        query = "" if self.last_id else "?from=start"
        connection.request("GET", f"/topics/{TOPIC}/events{query}", headers={"Last-Event-ID": self.last_id})
        response, until = connection.getresponse(), time.monotonic() + STAY_SECONDS
        assert response.status == 200, response.read()
        self.resumptions += not response.getheader("Retry-After") and bool(self.last_id)
        for event in events(response):
            if "event" in event:
                assert json.loads(event["data"]).get("error_code") == 50003, event
            elif "data" in event:
                self.seen.add(entry(json.loads(event["data"])))
            self.last_id = event.get("id", self.last_id)
            if time.monotonic() > until:
                return

    def step(self) -> None:
        with closing(HTTPConnection(next(self.addresses), timeout=STAY_SECONDS)) as connection:
            try:
                self.follow(connection)
            except BROKEN:
                pass


class Member:
    """A consumer instance. It waits for a broker that is paused or cut off, and replaces one that has died."""

    def __init__(self, group: Group, address: str, commits_automatically: bool) -> None:
        self.group, self.address, self.commits_automatically = group, address, commits_automatically
        self.path, self.is_subscribed = "", False
        self.records = self.instances = 0

    def ask(self, method: str, path: str, body: object = None) -> Answer:
        answer = call(self.address, method, path, body)
        # A rebalance refuses a commit.
        assert answer.status in (200, 204, 503) or (answer.status, path[-8:]) == (409, "/offsets"), (path, answer)
        return answer

    def advance(self) -> None:
        if not self.path:
            options = {"format": "json", "auto.offset.reset": "earliest",
                       "auto.commit.enable": self.commits_automatically}
            if (answer := self.ask("POST", "/consumers/readers", options)).status == 200:
                self.path = f"/consumers/readers/instances/{answer.json['instance_id']}"
                self.instances += 1
        elif not self.is_subscribed:
            self.is_subscribed = self.ask("POST", f"{self.path}/subscription", {"topics": [TOPIC]}).status == 204
        elif (answer := self.ask("GET", f"{self.path}/records")).status == 200:
            self.group.seen.update(map(entry, answer.json))
            self.records += len(answer.json)
            if not self.commits_automatically:
                self.ask("POST", f"{self.path}/offsets")

    def step(self) -> None:
        try:
            self.advance()
        except BROKEN:
            taken = {it.address for it in self.group.members}
            self.address = next(it for it in self.group.addresses if it not in taken)
            self.path, self.is_subscribed = "", False


class Group:
    """Two members, always at different brokers."""

    def __init__(self, addresses: list[str]) -> None:
        self.addresses = addresses
        self.seen: set[tuple[Place, int]] = set()
        self.members = [Member(self, addresses[0], True), Member(self, addresses[1], False)]
