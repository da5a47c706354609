"""Workers on confluent-kafka, or on the HTTP API if the addresses are URLs. workers.py describes the arguments."""
import itertools
import json
import os
import sys
import threading
import time
import traceback
import urllib.request
from http.client import HTTPException
from typing import Any

from confluent_kafka import AcknowledgeType, KafkaException, ShareConsumer
from harness.clients import impatient


def say(*words: object) -> None:
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def outcome(job: str, count: int) -> str:
    if job == "reject":
        return job
    return "release" if job == "poison" or (job, count) == ("release", 1) else "accept"


def work(addresses: str, group: str, topic: str) -> None:
    settings = {"group.id": group, "share.acknowledgement.mode": "explicit", "max.poll.records": 5}
    consumer = ShareConsumer(impatient(addresses) | settings)
    consumer.subscribe([topic])
    while True:
        accepted = []
        try:
            for record in consumer.poll(0.2):
                delivery = record.partition(), record.offset(), record.delivery_count() or 0
                assert not record.error(), record.error()
                say("got", *delivery)
                chosen = outcome((record.value() or b"").decode(), delivery[2])
                consumer.acknowledge(record, AcknowledgeType[chosen.upper()])
                accepted += [delivery] * (chosen == "accept")
            confirmed = {it.partition for it, error in consumer.commit_sync(10).items() if error is None}
        except KafkaException as error:
            assert not error.args[0].fatal(), error
            print(error, file=sys.stderr)
            continue
        for delivery in accepted:
            if delivery[0] in confirmed:
                say("confirmed", *delivery)


def post(url: str, body: object = None) -> Any:
    """Returns None after any failure that a worker would retry."""
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"})
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=5) as response:
            return json.load(response)
    except urllib.error.HTTPError as error:
        assert error.code in (409, 503), error.read()
    except (OSError, HTTPException):
        pass
    time.sleep(0.1)
    return None


def work_over_http(addresses: str, group: str, topic: str) -> None:
    """Acknowledges at another broker than the one that has delivered."""
    urls = itertools.cycle(addresses.split(","))
    while True:
        records = post(f"{next(urls)}/queues/{group}/topics/{topic}/receive?max_records=5&format=text") or []
        body: dict[str, list[str]] = {"accept": []}
        for it in records:
            say("got", it["partition"], it["offset"], it["delivery_count"])
            body.setdefault(outcome(it["value"], it["delivery_count"]), []).append(it["receipt"])
        if records and (result := post(f"{next(urls)}/queues/{group}/acknowledge", body)):
            confirmed = set(body["accept"]) - {it["receipt"] for it in result["failed"]}
            for it in records:
                if it["receipt"] in confirmed:
                    say("confirmed", it["partition"], it["offset"], it["delivery_count"])


def fail(failure: threading.ExceptHookArgs) -> None:
    traceback.print_exception(failure.exc_value)
    os._exit(1)


if __name__ == "__main__":
    threading.excepthook = fail
    for _ in range(int(sys.argv[4])):
        threading.Thread(target=work_over_http if "://" in sys.argv[1] else work, args=sys.argv[1:4]).start()
