"""A transactional librdkafka producer goes on committing offsets while its group's coordinator leaves."""
import signal
import time
from contextlib import closing
from pathlib import Path

from common import ONE_COORDINATOR, STATE_TOPIC
from harness.cluster import Cluster
from harness.process import held, repeating, wait_until
from shells import Shell

NAME = "confluent-kafka"
OFFSETS_TOPIC = "__consumer_offsets"


def run(binary: str, folder: Path) -> None:
    with Cluster(binary, folder, ONE_COORDINATOR) as brokers, closing(Shell(NAME, brokers, folder / "log")) as shell:
        seconds: list[float] = []

        def copy() -> None:
            began = time.monotonic()
            shell.write(str(len(seconds)))
            shell.do(f"send_offset {NAME} {NAME} {len(seconds)}", "commit")
            seconds.append(time.monotonic() - began)

        def goes_on() -> None:
            wanted = len(seconds) + 2
            wait_until("the next transaction", lambda: len(seconds) >= wanted)

        brokers.create(NAME, 3)
        shell.do("init")
        # The client then keeps its connection to the transaction coordinator, so nothing wakes it by chance.
        copy()
        for topic, replicas in (OFFSETS_TOPIC, "3,2,1"), (STATE_TOPIC, "1,2,3"):
            brokers.seedlog("cluster", "reassign", topic, f"--replicas={replicas}", "--wait")
            brokers.seedlog("cluster", "elect", topic)
        for sig in signal.SIGTERM, signal.SIGKILL:
            coordinator = brokers.brokers[brokers.leader(OFFSETS_TOPIC)]
            copy()
            coordinator.stop(sig)
            copy()
            coordinator.start()
        with repeating(copy, per_second=50):
            for broker in brokers.brokers.values():
                wait_until("full ISRs", lambda: brokers.has_settled(NAME, OFFSETS_TOPIC, STATE_TOPIC))
                broker.stop(signal.SIGTERM)
                broker.start()
                goes_on()
        words = ["consume", NAME, "--until-end", "--isolation=read_committed"]
        copies = sorted([*range(len(seconds))] * 3)
        wait_until("each copy once", lambda: sorted(map(int, brokers.seedlog(*words).split())) == copies)
        held(f"librdkafka outlives its group coordinator; the slowest of {len(seconds)} commits: {max(seconds):.1f} s")
