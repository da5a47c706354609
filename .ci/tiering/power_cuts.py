"""Cuts the power while a broker uploads to a folder and drops its segments. The disks are images of a traced run, as in
`power`, and the folder loses its unsynced writes too.

After a start on any image, each acknowledged record is readable, and the uploads go on until the disk is empty.
"""
import os
import random
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from harness import wire
from harness.process import held, output, wait_until
from harness.tiers import wait_until_archived
from harness.wire import Connection

import disk  # isort: skip
import power  # isort: skip
import promises  # isort: skip

TOPIC = "tiered"
CONFIGS = [("remote.storage.enable", "true"), ("local.retention.ms", "1"), ("retention.ms", "-1")]
CONFIGS += power.SMALL_SEGMENTS
OPTIONS = [*power.with_shards(power.SHARDS), "--config", "remote.object.bytes=30000"]
PARTITIONS, ROUNDS, BATCHES, IMAGES = range(power.PARTITIONS), 6, 40, 80
# An old version of Fetch gets this in place of KAFKA_STORAGE_ERROR.
NOT_LEADER_OR_FOLLOWER = 6
Image = dict[str, bytes | None]


def read(connection: Connection, partition: int) -> dict[tuple[int, int], bytes]:
    values: list[bytes] = []

    def has_ended() -> bool:
        while True:
            error, end, records = wire.fetched(connection.call(wire.fetch(TOPIC, partition, len(values), 0)))
            if error == NOT_LEADER_OR_FOLLOWER:
                return False
            assert error == 0, f"partition {partition} offset {len(values)}: error {error}"
            values.extend(value for _, value in records)
            if len(values) >= end:
                return True

    wait_until(f"the end of partition {partition}", has_ended, 20)
    return {(partition, offset): value for offset, value in enumerate(values)}


class Run:
    """One recorded run of a producer."""

    def __init__(self, binary: str, folder: Path) -> None:
        self.binary, self.data = binary, f"{folder}/data"
        os.mkdir(self.data)
        self.events, self.promised = power.record(binary, self.data, f"{folder}/strace", self.load, OPTIONS)
        cuts = power.Cuts(binary, TOPIC, self.events, self.promised, self.data, 0)
        cuts.check_model()
        self.model, self.departures, first = cuts.model, promises.departures(self.events), cuts.points()[0]
        # The store's calls are few beside the journal's, so they get half of the cuts.
        self.moments = [[it.start for it in self.events if it.start > first and it.path.startswith(below)]
                        for below in (self.data, f"{self.data}/remote")]

    def load(self, port: int) -> dict[int, tuple[Any, ...]]:
        promised = {}
        with Connection(port, first=1 << 20) as connection:
            connection.create_topic(TOPIC, len(PARTITIONS), CONFIGS)
            for _ in range(ROUNDS):
                for _ in range(BATCHES):
                    partition, values = random.choice(PARTITIONS), [random.randbytes(random.randrange(1, 20_000))]
                    correlation = connection.next
                    ((_, error, base),) = wire.produced(connection.call(wire.produce(TOPIC, values, [partition])))
                    assert error == 0, error
                    promised[correlation] = "acked", partition, base, values
                wait_until_archived(self.binary, f"127.0.0.1:{port}", TOPIC)
        return promised

    def missing(self, image: Image, at: int) -> str | None:
        owed = promises.Owed(self.promised, [it for event, it in self.departures if event.start <= at])
        with power.started_on(self.binary, image, self.data, OPTIONS) as port, Connection(port) as connection:
            before = {place: value for it in PARTITIONS for place, value in read(connection, it).items()}
            wait_until_archived(self.binary, f"127.0.0.1:{port}", TOPIC)
            after = {place: value for it in PARTITIONS for place, value in read(connection, it).items()}
        assert before == after, "the archive differs from what the broker served before"
        return None if (found := owed.missing(after, [TOPIC])) is None else str(found)

    def check_judge(self) -> None:
        """Records must be missed if the store's syncs have no effect."""
        events = [it for it in self.events if not (it.name == "fsync" and it.path.startswith(f"{self.data}/remote/"))]
        try:
            found = self.missing(disk.Model(events, self.data).cut(1 << 61, None, "nothing")[0], 1 << 61)
        except (AssertionError, TimeoutError) as error:
            found = str(error)
        assert found and "partition 0" in found, f"a store that never syncs has lost nothing: {found}"

    def cut(self, number: int) -> bool:
        """Returns whether the store has lost a write."""
        choice, style = random.Random(), disk.STYLES[number % len(disk.STYLES)]
        at = choice.choice(self.moments[number % 2])
        image, whole = (self.model.cut(at, choice, it)[0] for it in (style, "whole"))
        assert (wrong := self.missing(image, at)) is None, f"image {number} ({style}): {wrong}"
        return any(image.get(path, "gone") != content for path, content in whole.items() if "/remote/" in path)


def run(binary: str, folder: Path) -> None:
    recorded = Run(binary, folder)
    output([binary, "tier", "check", f"--remote-store={recorded.data}/remote"])
    recorded.check_judge()
    # An image mostly waits for the periodic check of retention.
    with ThreadPoolExecutor(8) as pool:
        lossy = sum(pool.map(recorded.cut, range(IMAGES)))
    assert lossy, "no cut has lost a write of the store"
    held(f"{IMAGES} power cuts with a folder as the store, of which {lossy} lose a write to it")
