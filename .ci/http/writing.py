"""HTTP writers, which note what the API says about each record. A record's value is a number of its own."""
import base64
import json
import time
from collections.abc import Callable
from itertools import count, cycle
from typing import Any

from api import BROKEN, JSON, PARTITIONS, TOPIC, Answer, call
from outcomes import Outcome, Place, Unacknowledged

PAUSE_SECONDS = 0.1
RECORDS = 6
numbers = count()
# A writer sends these values to the broker at an address, and returns an outcome for each.
Writer = Callable[[str, list[int]], list[Outcome]]


def failure(code: int, message: str) -> Outcome:
    """Only a 503 with these words leaves a record in doubt."""
    if message.startswith("the record may have been written"):
        assert code == 50003, (code, message)
        return Unacknowledged.IN_DOUBT
    return Unacknowledged.NOT_WRITTEN


def refusal(answer: Answer, values: list[int]) -> list[Outcome]:
    # A cut between a request's head and its body causes a 408.
    assert answer.status in (408, 503), answer
    return [failure(answer.json["error_code"], answer.json["message"])] * len(values)


def v2_outcomes(answer: Answer, values: list[int]) -> list[Outcome]:
    if answer.status != 200:
        return refusal(answer, values)
    return [failure(it["error_code"], it["error"]) if it["error"] else Place(it["partition"], it["offset"])
            for it in answer.json["offsets"]]


def keyed(address: str, values: list[int]) -> list[Outcome]:
    records = [{"key": f"key {it}", "value": it} for it in values]
    return v2_outcomes(call(address, "POST", f"/topics/{TOPIC}", {"records": records}), values)


def keyless(address: str, values: list[int]) -> list[Outcome]:
    records = [{"value": base64.b64encode(b"%d" % it).decode()} for it in values]
    binary = {"Content-Type": "application/vnd.kafka.binary.v2+json"}
    return v2_outcomes(call(address, "POST", f"/topics/{TOPIC}", {"records": records}, binary), values)


def one_too_large(address: str, values: list[int]) -> list[Outcome]:
    """The leader refuses the second record, and must still take its neighbours."""
    records = [{"value": it, "key": "k" * (2 << 20 if it == values[1] else 1), "partition": 0} for it in values]
    return v2_outcomes(call(address, "POST", f"/topics/{TOPIC}", {"records": records}), values)


class V3:
    def __init__(self, cluster_id: str) -> None:
        self.path = f"/v3/clusters/{cluster_id}/topics/{TOPIC}/records"

    @staticmethod
    def record(value: int) -> dict[str, object]:
        return {"id": str(value), "partition_id": value % len(PARTITIONS), "value": {"type": "JSON", "data": value}}

    @staticmethod
    def outcome(result: dict[str, Any]) -> Outcome:
        if result["error_code"] == 200:
            return Place(result["partition_id"], result["offset"])
        return failure(result["error_code"], result["message"])

    def stream(self, address: str, values: list[int]) -> list[Outcome]:
        answer = call(address, "POST", self.path, [json.dumps(self.record(it)).encode() for it in values])
        if answer.status != 200:
            return refusal(answer, values)
        outcomes = [self.outcome(json.loads(it)) for it in answer.text.splitlines()]
        # An error of the stream itself is its last result.
        return outcomes + [Unacknowledged.NOT_WRITTEN] * (len(values) - len(outcomes))

    def batch(self, address: str, values: list[int]) -> list[Outcome]:
        answer = call(address, "POST", f"{self.path}:batch", {"entries": [self.record(it) for it in values]})
        if answer.status != 207:
            return refusal(answer, values)
        results = {int(it["id"]): it for it in answer.json["successes"] + answer.json["failures"]}
        return [self.outcome(results[it]) for it in values]


class Retrying:
    """Numbers its records, and sends each request to one broker after another until two have acknowledged it."""

    def __init__(self, addresses: list[str], producer_id: int, partition: int) -> None:
        self.addresses, self.producer_id, self.partition = cycle(addresses), producer_id, partition
        self.sequence = self.failed_attempts = 0

    def attempt(self, values: list[int]) -> list[Outcome]:
        headers = {**JSON, "Seedlog-Producer": str(self.producer_id), "Seedlog-Sequence": str(self.sequence)}
        path, body = f"/topics/{TOPIC}/partitions/{self.partition}", {"records": [{"value": it} for it in values]}
        while True:
            try:
                outcomes = v2_outcomes(call(next(self.addresses), "POST", path, body, headers, timeout=1), values)
                if all(isinstance(it, Place) for it in outcomes):
                    return outcomes
            except BROKEN:
                pass
            self.failed_attempts += 1
            time.sleep(PAUSE_SECONDS)

    def __call__(self, _address: str, values: list[int]) -> list[Outcome]:
        first, repeat = self.attempt(values), self.attempt(values)
        assert first == repeat, f"a repeat got other offsets: {first}, and then {repeat}"
        self.sequence += len(values)
        return first


def write_once(writer: Writer, address: str) -> dict[int, Outcome]:
    values = [next(numbers) for _ in range(RECORDS)]
    try:
        return dict(zip(values, writer(address, values), strict=True))
    except BROKEN:
        return dict.fromkeys(values, Unacknowledged.NO_ANSWER)
