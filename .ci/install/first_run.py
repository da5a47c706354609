"""A binary serves a real client under `dev` and `start`, before and after kill -9: first_run.py NAME BINARY"""

import logging
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager

from broker import bound, free_port, wait_until
from confluent_kafka import Consumer, Producer

LOGGER = logging.getLogger("clients")
RECORDS = [b"record %d" % number for number in range(100)]


@contextmanager
def until_killed(argv: list[str], folder: str) -> Iterator[None]:
    with subprocess.Popen(bound(argv), cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
        try:
            assert process.stdout and b"is ready" in process.stdout.readline(), f"{argv} does not start"
            yield
        finally:
            process.kill()


def produce(address: str, values: list[bytes]) -> None:
    errors: list[object] = []
    producer = Producer({"bootstrap.servers": address, "logger": LOGGER, "enable.idempotence": True})
    for value in values:
        producer.produce("first", value, on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)
    assert errors == [None] * len(values), errors


def consume(address: str, group: str, count: int) -> list[bytes | None]:
    """Reads so many records as a member of the group, and commits them."""
    settings = {"bootstrap.servers": address, "group.id": group, "auto.offset.reset": "earliest"}
    consumer = Consumer({**settings, "logger": LOGGER})
    consumer.subscribe(["first"])
    values: list[bytes | None] = []

    def has_all() -> bool:
        values.extend(it.value() for it in consumer.consume(count, 0.1) if not it.error())
        return len(values) >= count

    wait_until(f"{count} records", has_all)
    consumer.commit(asynchronous=False)
    consumer.close()
    return values


def main(name: str, binary: str) -> None:
    port = free_port()
    address = f"127.0.0.1:{port}"
    for argv in [binary, "dev", "--port", str(port)], [binary, "start", "--listen", address]:
        with tempfile.TemporaryDirectory(prefix="seedlog-first-run-") as folder:
            with until_killed(argv, folder):
                produce(address, RECORDS[:60])
                assert consume(address, "resumes", 60) == RECORDS[:60]
            with until_killed(argv, folder):
                produce(address, RECORDS[60:])
                assert consume(address, "resumes", 40) == RECORDS[60:]
                assert consume(address, "replays", 100) == RECORDS
        print(f"   {name} | {argv[1]} | {len(RECORDS)} records and a group outlive kill -9 | held", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
