"""Connect's file source runs exactly once. Its worker dies in a transaction, and then its coordinator dies."""
import json
import signal
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from common import ONE_COORDINATOR, STATE_TOPIC, java
from harness.clients import PARTITIONS, Reader, read
from harness.cluster import Cluster
from harness.jvm import properties
from harness.process import LIMIT_SECONDS, Process, free_port, wait_until
from harness.recipes import ask, recipe, task_owner

NAME = "lines"
WORKER = {"exactly.once.source.support": "enabled", "scheduled.rebalance.max.delay.ms": 0}
CONNECTOR = {
    "connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector",
    "topic": NAME,
    "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    "exactly.once.support": "required",
    # Transactions stay open for long enough to be hit.
    "transaction.boundary": "interval",
    "transaction.boundary.interval.ms": "3000",
}


class Lines:
    """The source's file, and what has become of it."""

    def __init__(self, brokers: Cluster, worker: Process, address: str, file: Path) -> None:
        self.brokers, self.worker, self.address, self.file = brokers, worker, address, file
        self.reader = Reader(brokers.addresses, NAME)
        self.count = 0
        file.touch()

    def wait(self, what: str, condition: Callable[[], object], writes: bool = True) -> None:
        def look() -> object:
            self.worker.check()
            if writes:
                with self.file.open("a") as file:
                    print(self.count, file=file)
                self.count += 1
            time.sleep(0.2)
            return condition()

        wait_until(what, look, LIMIT_SECONDS)

    def goes_on(self, when: str, writes: bool = True) -> None:
        """Waits until the topic has the file's present lines, and one more if the file grows."""
        wanted = self.count + writes

        def has_them() -> bool:
            # This fails if the task has.
            task_owner(self.address, NAME)
            return len({it.value for it in self.reader.poll()}) >= wanted

        self.wait(f"{wanted} lines {when}", has_them, writes)

    def uncommitted(self) -> int:
        addresses = self.brokers.addresses
        return len(read(addresses, NAME, "read_uncommitted")) - len(read(addresses, NAME))

    def dies_in_transaction(self) -> bool:
        self.worker.process.send_signal(signal.SIGSTOP)
        if self.uncommitted() > 0 and "Ongoing" in self.brokers.seedlog("txn", "describe", f"connect-{NAME}-0"):
            self.worker.kill()
            return True
        self.worker.process.send_signal(signal.SIGCONT)
        return False

    def close(self) -> None:
        self.reader.close()


def run(binary: str, folder: Path) -> None:
    address, config, file = f"127.0.0.1:{free_port()}", folder / "connect.properties", folder / NAME
    argv = java("org.apache.kafka.connect.cli.ConnectDistributed", str(config))
    connector = json.dumps({"name": NAME, "config": CONNECTOR | {"file": str(file)}})
    with Cluster(binary, folder, ONE_COORDINATOR) as brokers:
        brokers.create(NAME, len(PARTITIONS))
        places = {"seedlog-1:9092,seedlog-2:9092,seedlog-3:9092": brokers.addresses, "connect-1:8083": address,
                  "plugin.path=/opt/connect/plugins\n": ""}
        config.write_text(recipe("connect.properties", places) + properties(WORKER))
        with Process(argv, folder / "connect.log") as worker, closing(Lines(brokers, worker, address, file)) as lines:
            lines.wait("the worker", lambda: ask(address, "/health"))
            lines.wait(NAME, lambda: ask(address, "/connectors", connector) or ask(address, f"/connectors/{NAME}"))
            lines.goes_on("at first")
            lines.wait("an open transaction", lines.dies_in_transaction)
            worker.start()
            lines.goes_on("after the worker's death")
            brokers.brokers[brokers.leader(STATE_TOPIC)].stop(signal.SIGKILL)
            lines.goes_on("after the coordinator's death")
            lines.goes_on("at the end", writes=False)
            numbers, aborted = sorted(int(it.value) for it in read(brokers.addresses, NAME)), lines.uncommitted()
            assert numbers == list(range(lines.count)), f"the file has {lines.count} lines, and the topic {numbers}"
            assert aborted > 0, "the dead worker's transaction has left no aborted record"
    print(f"   Connect's source has each of {lines.count} lines once, beside {aborted} aborted records | held")
