"""A single broker that serves the HTTP API."""
import signal
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from api import PARTITIONS, TOPIC
from harness.broker import dev
from harness.process import free_port
from harness.wire import Connection


class Served(NamedTuple):
    address: str
    pid: int
    folder: Path
    kafka_address: str


@contextmanager
def single_broker(binary: str) -> Iterator[Served]:
    """A fresh broker that has the topic. It must still run at the end."""
    port = free_port()
    with tempfile.TemporaryDirectory() as folder, dev(binary, Path(folder, "broker"), f"--http-port={port}") as broker:
        with Connection(broker.port) as connection:
            connection.create_topic(TOPIC, len(PARTITIONS))
        yield Served(f"127.0.0.1:{port}", broker.process.pid, Path(folder), broker.addr)
        broker.stop(signal.SIGKILL)
