"""Cuts the power while workers accept, release and reject. The disks are images of a traced run, as in `power`.

After a start on any image, a record whose accept or reject was confirmed is not delivered again, and a delivery count
is not repeated. Every other record is delivered or has its dead letter, unless its accept was already on its way.
"""
import os
import random
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path

from harness import wire
from harness.process import held, output, wait_until
from harness.share import ACCEPT, REJECT, RELEASE, Member
from harness.wire import Connection

import disk  # isort: skip
import power  # isort: skip
import promises  # isort: skip

GROUP, TOPIC, LETTERS = "workers", "jobs", "dlq.jobs"
PARTITIONS, RECORDS, WORKERS, IMAGES = range(3), 200, 4, 60
OPTIONS = [*power.with_shards(power.SHARDS), "--config", "offsets.topic.num.partitions=2"]
Place = tuple[int, int]


@dataclass
class Attempt:
    """One delivery, with the correlation ids of its fetch and of its acknowledgement."""

    place: Place
    count: int
    outcome: int
    fetch: int
    acknowledge: int


@dataclass
class Found:
    """What a broker delivers after a start, with the counts, and the dead letters that it has in the end."""

    counts: dict[Place, int]
    letters: set[Place]


def drain(member: Member, choice: random.Random, outcomes: list[int]) -> list[Attempt]:
    """Works until the group is done with all records."""
    attempts: list[Attempt] = []
    wait_until("an assignment", lambda: member.heartbeat(0) == 0 and member.assigned)

    def is_done() -> bool:
        while found := member.fetch(dict.fromkeys(PARTITIONS, ()), choice.randint(1, 6), 50):
            assert isinstance(found, dict), found
            fetch = member.connection.next - 1
            for index, fetched in found.items():
                for first, last, count in fetched.acquired:
                    chosen = [choice.choice(outcomes) if count < 3 else ACCEPT for _ in range(first, last + 1)]
                    assert member.acknowledge(index, (first, last, chosen)) == 0
                    attempts.extend(Attempt((index, offset), count, outcome, fetch, member.connection.next - 1)
                                    for offset, outcome in enumerate(chosen, first))
        return member.offsets() == dict.fromkeys(PARTITIONS, (RECORDS, 0))

    wait_until("the end of all queues", is_done)
    return attempts


def fault(attempts: list[Attempt], answered: set[int], found: Found) -> str | None:
    known = [it for it in attempts if it.fetch in answered]
    for it in known:
        if it.outcome != RELEASE and it.acknowledge in answered and it.place in found.counts:
            return f"again: {it.place} was confirmed"
        if found.counts.get(it.place, it.count + 1) <= it.count:
            return f"count: {it.place} was delivered with count {it.count} before"
    ended = {it.place for it in known if it.outcome == ACCEPT} | found.letters | set(found.counts)
    lost = [(index, offset) for index in PARTITIONS for offset in range(RECORDS) if (index, offset) not in ended]
    return f"lost: {lost[0]} is neither delivered nor a dead letter" if lost else None


def letters(connection: Connection) -> set[Place]:
    values: list[bytes] = []
    while True:
        error, end, records = wire.fetched(connection.call(wire.fetch(LETTERS, 0, len(values), 0)))
        assert error == 0, error
        values += [value for _, value in records]
        if len(values) >= end:
            return {(int(index), int(offset)) for index, offset in map(bytes.split, values)}


class Run:
    """One recorded run of the workers."""

    def __init__(self, binary: str, folder: Path) -> None:
        self.binary, self.data = binary, f"{folder}/data"
        os.mkdir(self.data)
        events, self.attempts = power.record(binary, self.data, f"{folder}/strace", self.load, OPTIONS)
        self.responses = {it for attempt in self.attempts for it in (attempt.fetch, attempt.acknowledge)}
        cuts = power.Cuts(binary, TOPIC, events, self.responses, self.data, 0)
        cuts.check_model()
        self.model, self.departures, answers = cuts.model, promises.departures(events), cuts.points()
        # Dead letters are written between the responses, so half of the cuts fall on any write or sync.
        self.moments = answers, [it.start for it in events if it.start > answers[0] and it.path.startswith(self.data)]

    def load(self, port: int) -> list[Attempt]:
        def work(nth: int) -> list[Attempt]:
            with Connection(port, first=(nth + 1) << 20) as connection:
                member = Member(connection, GROUP, f"worker-{nth}", TOPIC)
                return drain(member, random.Random(), [ACCEPT, ACCEPT, RELEASE, REJECT])

        configs = ["share.auto.offset.reset=earliest", f"errors.deadletterqueue.topic.name={LETTERS}",
                   "errors.deadletterqueue.copy.record.enable=true"]
        output([self.binary, "group", "config", GROUP, *configs, "-b", f"127.0.0.1:{port}"])
        with Connection(port) as connection:
            connection.create_topic(LETTERS, 1)
            connection.create_topic(TOPIC, len(PARTITIONS))
            for index in PARTITIONS:
                request = wire.produce(TOPIC, [b"%d %d" % (index, it) for it in range(RECORDS)], [index], time_ms=-1)
                assert wire.produced(connection.call(request)) == [(index, 0, 0)]
        with ThreadPoolExecutor(WORKERS) as pool:
            return [it for own in pool.map(work, range(WORKERS)) for it in own]

    def start_on(self, image: dict[str, bytes | None]) -> Found:
        with power.started_on(self.binary, image, self.data, OPTIONS) as port, Connection(port) as connection:
            attempts = drain(Member(connection, GROUP, "after", TOPIC), random.Random(), [ACCEPT])
            return Found({it.place: it.count for it in attempts}, letters(connection))

    def check_judge(self) -> None:
        good = self.start_on(self.model.cut(1 << 61, None, "whole")[0])
        assert (found := fault(self.attempts, self.responses, good)) is None, found
        early = self.start_on(self.model.cut(self.moments[0][0], None, "whole")[0])
        for names, bad in (("again", "count"), early), (("lost",), replace(good, letters=set())):
            found = fault(self.attempts, self.responses, bad)
            assert found and found.startswith(names), f"the judge does not see {names}: {found}"

    def cut(self, number: int) -> Counter[str]:
        choice, style = random.Random(), disk.STYLES[number % len(disk.STYLES)]
        at = choice.choice(self.moments[number % 2])
        image, _ = self.model.cut(at, choice, style)
        found = self.start_on(image)
        answered = {correlation for event, correlation in self.departures if event.start <= at}
        assert (wrong := fault(self.attempts, answered, found)) is None, f"image {number} ({style}): {wrong}"
        return Counter(lossy=int(image != self.model.cut(at, choice, "whole")[0]),
                       open=int(any(it > 1 for it in found.counts.values())))


def run(binary: str, folder: Path) -> None:
    recorded = Run(binary, folder)
    recorded.check_judge()
    with ThreadPoolExecutor(2) as pool:
        hit = sum(pool.map(recorded.cut, range(IMAGES)), Counter[str]())
    assert hit["lossy"] and hit["open"], f"the cuts have hit too little: {hit}"
    held(f"{IMAGES} power cuts during {len(recorded.attempts)} deliveries: {hit['lossy']} lose a write, "
         f"{hit['open']} have open offsets")
