"""Starts the workers of each client, writes their jobs, and judges what they print.

A worker program takes ADDRESSES GROUP TOPIC COUNT, and runs that many members. A record's value is its job:

  accept, reject   do so
  release          release it at its first delivery, and accept it later
  poison           always release it
  renew            renew its lock for 5 s, and then accept it (only Java; the others accept it at once)

It prints `got PARTITION OFFSET COUNT` before it acts, and `confirmed` with the same numbers after an accept.
"""
import json
import sys
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from pathlib import Path

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from harness import jvm
from harness.clients import PARTITIONS, Writer, impatient
from harness.process import LIMIT_SECONDS, Process, attempt, wait_until

TOOLS = Path("target/queues").resolve()
DELIVERY_LIMIT = 5
# A partition and an offset.
Place = tuple[int, int]


def java(*argv: str) -> list[str]:
    return jvm.java(f"{TOOLS}/classes:{TOOLS}/jars/kafka/*", *argv)


PROGRAMS = {
    "java": java("Worker"),
    "franz-go": [f"{TOOLS}/go-worker"],
    "confluent-kafka": [sys.executable, str(Path(__file__).with_name("worker.py"))],
}


def start(argv: Sequence[str], log: Path) -> Process:
    process = Process(argv, log)
    process.out = log.with_suffix(".out")
    return process


def jobs_of(writer: Writer) -> dict[Place, str]:
    return {(it.partition() or 0, it.offset() or 0): (it.value() or b"").decode() for it in writer.acknowledged}


def lag(binary: str, addresses: str, group: str) -> int | None:
    """None while a queue is missing, or its lag is unknown."""
    done = attempt([binary, "group", "describe", group, "-o", "json", "-b", addresses])
    lags = [it["lag"] for it in json.loads(done.stdout)["partitions"]] if done.returncode == 0 else []
    return sum(lags) if len(lags) == len(PARTITIONS) and None not in lags else None


def dead_letters(addresses: str, topic: str) -> list[tuple[Place, str]]:
    """The place that each letter names, and its value."""
    settings = {"group.id": "unused", "enable.auto.commit": False, "enable.partition.eof": True}
    letters, ended = [], set()
    with closing(Consumer(impatient(addresses) | settings)) as consumer:
        def has_ended() -> bool:
            for it in consumer.consume(10_000, 0.1):
                if not (error := it.error()):
                    headers = dict(it.headers() or [])
                    index, offset = (int(headers[f"__dlq.errors.{name}"] or b"") for name in ("partition", "offset"))
                    letters.append(((index, offset), (it.value() or b"").decode()))
                elif error.code() == KafkaError._PARTITION_EOF:
                    ended.add(it.partition())
            return len(ended) == len(PARTITIONS)

        consumer.assign([TopicPartition(topic, it, OFFSET_BEGINNING) for it in PARTITIONS])
        wait_until(f"the end of {topic}", has_ended, LIMIT_SECONDS)
    return letters


class Printed:
    """The delivery counts in the workers' lines, by the line's first word and by place."""

    def __init__(self, lines: Iterable[str]) -> None:
        self.counts: dict[str, dict[Place, list[int]]] = defaultdict(lambda: defaultdict(list))
        for word, *numbers in (it.split() for it in lines if it.endswith("\n")):
            index, offset, count = map(int, numbers)
            self.counts[word][index, offset].append(count)

    @staticmethod
    def by(workers: Iterable[Process]) -> Printed:
        return Printed(line for it in workers for line in it.out.read_text().splitlines(keepends=True))

    def total(self, word: str) -> int:
        return sum(map(len, self.counts[word].values()))

    def fault(self, jobs: Mapping[Place, str], letters: Sequence[tuple[Place, str]]) -> str | None:
        """Judges a group that is done with all its jobs, whatever has failed meanwhile."""
        dead = dict(letters)
        for place, job in jobs.items():
            got, confirmed = self.counts["got"][place], self.counts["confirmed"][place]
            may_be_accepted = job not in ("reject", "poison") and any(it > (job == "release") for it in got)
            if max(Counter(got).values(), default=0) > 1:
                return f"count: {place} has the deliveries {got}"
            if confirmed and (len(confirmed) > 1 or max(got) > confirmed[0] or place in dead):
                return f"again: {place} is confirmed at {confirmed}, has the deliveries {got}, or has a dead letter"
            if not may_be_accepted and place not in dead:
                return f"lost: the job {job} at {place} has the deliveries {got}, and no dead letter"
            if dead.get(place, job) != job:
                return f"changed: the dead letter of {place} is {dead[place]}"
        return None


def check_judge() -> None:
    """Each doctored result breaks one rule."""
    place = (0, 7)
    for name, job, lines, letters in [
        ("count", "accept", "got 1,got 1", []),
        ("again", "accept", "got 1,confirmed 1,got 2", []),
        ("again", "accept", "got 1,confirmed 1", [(place, "accept")]),
        ("lost", "accept", "", []),
        ("lost", "release", "got 1", []),
        ("lost", "reject", "got 1", []),
        ("changed", "reject", "got 1", [(place, "")]),
    ]:
        printed = Printed(it.replace(" ", " 0 7 ") + "\n" for it in lines.split(",") if it)
        found = printed.fault({place: job}, letters)
        assert found and found.startswith(name), f"the judge does not see {name!r}: {found}"
