"""Flink's exactly-once sink crashes around a commit, and is restored from its checkpoint.

A restored sink commits the checkpoint's transaction from a new producer, which never calls InitProducerId.
"""
import signal
from contextlib import closing
from pathlib import Path

from common import ONE_COORDINATOR, STATE_TOPIC, java
from harness.clients import PARTITIONS, Reader, read
from harness.cluster import Cluster
from harness.process import LIMIT_SECONDS, Process, wait_until

# The job has one sink and one topic for each of Flink's ways of naming transactions.
TOPICS = ("incrementing", "pooling")
OPENS = [f"--add-opens=java.base/java.{it}=ALL-UNNAMED" for it in ("lang", "util")]


def run_job(brokers: Cluster, folder: Path, crash: str, *restore: str) -> tuple[int, str]:
    """Returns how many numbers the job's last checkpoint covers, and that checkpoint."""
    folder.mkdir()
    argv = [*OPENS, f"-Djava.io.tmpdir={folder}", "FlinkJob", brokers.addresses, f"{folder}/checkpoints", crash]
    with Process(java(*argv, *restore, jars="flink"), folder / "flink.log") as job:
        assert job.process.wait(LIMIT_SECONDS) == 0, "the job has failed"
        lines = job.log.read_text().splitlines()
        # The sink only logs a commit that the broker refuses.
        assert not (errors := [it for it in lines if " ERROR " in it]), errors
        [(last, checkpoint)] = [it.split() for it in lines if it.endswith("/_metadata")]
    return int(last) + 1, checkpoint


def expect_numbers(brokers: Cluster, topic: str, count: int) -> None:
    with closing(Reader(brokers.addresses, topic)) as reader:
        wait_until(f"{count} numbers in {topic}", lambda: len(reader.poll()) >= count, LIMIT_SECONDS)
    numbers = sorted(int(it.value) for it in read(brokers.addresses, topic))
    assert numbers == list(range(count)), f"{topic} should have {count} numbers, and has {numbers}"


def run(binary: str, folder: Path) -> None:
    with Cluster(binary, folder, ONE_COORDINATOR) as brokers:
        for topic in TOPICS:
            brokers.create(topic, len(PARTITIONS))
        count, checkpoint = run_job(brokers, folder / "first", "before")
        for topic in TOPICS:
            committed, written = (len(read(brokers.addresses, topic, f"read_{it}committed")) for it in ("", "un"))
            assert committed < count == written, f"{topic}: {count} numbers, {written} written, {committed} committed"

        coordinator = brokers.brokers[brokers.leader(STATE_TOPIC)]
        coordinator.stop(signal.SIGKILL)
        coordinator.start()
        brokers.leader(STATE_TOPIC)
        # The second run commits the open transactions. The third commits again what the second has committed.
        for name in "second", "third":
            count, checkpoint = run_job(brokers, folder / name, "after", checkpoint)
            for topic in TOPICS:
                expect_numbers(brokers, topic, count)
        print(f"   Flink's sink crashes before and after a commit, and has each of {count} numbers once | held")
