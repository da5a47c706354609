"""A binary serves a real client under `dev` and `start`, before and after kill -9: first_run.py NAME BINARY"""

import sys
import tempfile
from pathlib import Path

from confluent_kafka import Consumer
from harness.broker import Broker
from harness.clients import Writer, client
from harness.process import free_port, wait_until

RECORDS = [b"record %d" % number for number in range(100)]


def produce(address: str, values: list[bytes]) -> None:
    writer = Writer(address, "first")
    for value in values:
        writer.send(value=value)
    writer.flush(60)


def consume(address: str, group: str, count: int) -> list[bytes | None]:
    """Reads so many records as a member of the group, and commits them."""
    consumer = Consumer(client(address, group_id=group, auto_offset_reset="earliest"))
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
    for options in ["dev", "--port", str(port)], ["start", "--listen", address]:
        with tempfile.TemporaryDirectory(prefix="seedlog-first-run-") as folder:
            broker = Broker(binary, Path(folder), address, options)
            with broker:
                assert "is ready" in broker.printed().splitlines()[0], broker.printed()
                produce(address, RECORDS[:60])
                assert consume(address, "resumes", 60) == RECORDS[:60]
            with broker:
                produce(address, RECORDS[60:])
                assert consume(address, "resumes", 40) == RECORDS[60:]
                assert consume(address, "replays", 100) == RECORDS
        print(f"   {name} | {options[0]} | {len(RECORDS)} records and a group outlive kill -9 | held", flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
