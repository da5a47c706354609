"""The mirror copies from three Kafka brokers, while it and brokers on both sides are killed."""
import itertools
import os
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from common import COMPACTED, Kafka, Place, Seen, await_level, creation, kafka, mirror, offsets, read
from confluent_kafka import TIMESTAMP_LOG_APPEND_TIME, KafkaException, Producer, TopicPartition
from confluent_kafka.admin import AdminClient
from harness.clients import PARTITIONS, impatient, is_stable
from harness.cluster import Cluster
from harness.process import LIMIT_SECONDS, Process, held, output, repeating, wait_until

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
TOPICS = {
    "codecs": [],
    "transactions": [],
    "table": COMPACTED,
    "stamped": ["message.timestamp.type=LogAppendTime"],
    "trimmed": [],
}
KEYS = 40


class Load:
    """Writes to every topic of the source."""

    def __init__(self, addresses: str) -> None:
        self.config = impatient(addresses)
        lasting = self.config | {"enable.idempotence": True, "message.timeout.ms": 0, "linger.ms": 300}
        self.producers = [Producer(lasting | {"compression.type": it}) for it in CODECS]
        self.numbers = itertools.count()
        self.is_over = threading.Event()

    def write(self) -> None:
        number = next(self.numbers)
        producer, partition = self.producers[number % len(CODECS)], number % len(PARTITIONS)
        # Values that repeat themselves, because librdkafka sends a batch as it is if its codec saves nothing.
        value = None if number % 11 == 0 else f"{number} " * 50
        headers: list[tuple[str, str | bytes | None]] = [("n", str(number)), ("n", None), ("", b"\xff")]
        timestamp = int(time.time() * 1000) - number % 7 * 1000
        for topic in "codecs", "stamped", "trimmed":
            producer.produce(topic, value, None if number % 13 == 0 else f"{number}", partition,
                             timestamp=timestamp, headers=headers[:number % 4])
        producer.produce("table", value, f"key {number % KEYS}", number % KEYS % len(PARTITIONS))
        producer.poll(0)

    def transact(self) -> None:
        """Aborts every third transaction."""
        numbers = itertools.count()
        while not self.is_over.is_set():
            producer = Producer(self.config | {"transactional.id": "load", "compression.type": "lz4"})
            try:
                producer.init_transactions(LIMIT_SECONDS)
                while not self.is_over.wait(0.1):
                    number = next(numbers)
                    producer.begin_transaction()
                    for topic, partition in itertools.product(("transactions", "table"), PARTITIONS):
                        producer.produce(topic, f"{number}" if number % 3 else "aborted", f"t{partition}", partition)
                    producer.flush(LIMIT_SECONDS)
                    (producer.commit_transaction if number % 3 else producer.abort_transaction)(LIMIT_SECONDS)
            except KafkaException as error:
                print(f"   the transactional producer starts again: {error}")
        # This ends a transaction that an error has left open.
        Producer(self.config | {"transactional.id": "load"}).init_transactions(LIMIT_SECONDS)


class Story:
    def __init__(self, source: Kafka, target: Cluster, mirrors: list[Process]) -> None:
        self.source, self.target, self.mirrors = source, target, mirrors
        self.admin = AdminClient(impatient(source.addresses))

    def trim(self) -> None:
        """Moves the starts to the middle of the log, and so often into a batch."""
        ends = wait_until("the ends", lambda: offsets(self.source.addresses, "trimmed"))
        starts = [TopicPartition("trimmed", partition, end // 2) for partition, end in enumerate(ends)]
        for deletion in self.admin.delete_records(starts).values():
            deletion.result(LIMIT_SECONDS)

    def grows(self, addresses: str, when: str) -> None:
        """Waits until each partition has passed what the source has now."""
        def ends(of: str) -> list[int] | None:
            found = [offsets(of, it) for it in TOPICS]
            return [end for it in found for end in it or []] if all(found) else None

        before = wait_until(f"the source's ends {when}", lambda: ends(self.source.addresses), LIMIT_SECONDS)
        wait_until(f"more records {when}",
                   lambda: (now := ends(addresses)) and all(it > end + 20 for it, end in zip(now, before, strict=True)),
                   LIMIT_SECONDS)

    @contextmanager
    def dead(self, process: Process) -> Iterator[None]:
        process.stop(signal.SIGKILL)
        yield
        process.start()

    @contextmanager
    def killed_mirror(self) -> Iterator[None]:
        with self.dead(self.mirrors[0]):
            self.grows(self.source.addresses, "without a mirror")
        yield

    @contextmanager
    def second_mirror(self) -> Iterator[None]:
        with self.mirrors[1] as second:
            yield
            second.check()

    def source_leader(self) -> Process:
        leader = self.admin.list_topics("codecs", LIMIT_SECONDS).topics["codecs"].partitions[0].leader
        return self.source.brokers[leader]

    def is_in_sync(self) -> bool:
        topics = self.admin.list_topics(timeout=LIMIT_SECONDS).topics.values()
        return all(len(it.isrs) == len(it.replicas) for topic in topics for it in topic.partitions.values())

    def suffer(self) -> Counter[str]:
        faults: dict[str, Callable[[ExitStack], None]] = {
            "killed mirror": lambda stack: stack.enter_context(self.killed_mirror()),
            "killed Kafka": lambda stack: stack.enter_context(self.dead(self.source_leader())),
            "killed Seedlog":
                lambda stack: stack.enter_context(self.dead(self.target.brokers[self.target.leader("codecs")])),
            "second mirror": lambda stack: stack.enter_context(self.second_mirror()),
        }
        struck: Counter[str] = Counter()
        until = time.monotonic() + float(os.environ.get("FAULT_SECONDS", "0"))
        while not struck or time.monotonic() < until:
            for names in [*([it] for it in faults), list(reversed(faults))]:
                with ExitStack() as stack:
                    for name in names:
                        faults[name](stack)
                    self.grows(self.target.addresses, f"with {names}")
                self.source.await_ready()
                wait_until("full ISRs on Kafka", self.is_in_sync, LIMIT_SECONDS)
                wait_until("full ISRs on Seedlog", lambda: self.target.has_settled(*TOPICS), LIMIT_SECONDS)
                self.trim()
                struck.update(names)
        return struck


def last_values(records: dict[Place, Seen]) -> dict[bytes | None, bytes]:
    last = {it.key: it.value for it in records.values()}
    return {key: value for key, value in last.items() if value is not None}


def judge(source: str, target: str) -> int:
    """Returns the number of equal records. Even without isolation, a consumer of the copy gets no aborted one."""
    count = 0
    for topic in TOPICS:
        original, copy = read(source, topic), read(target, topic, "read_uncommitted")
        if topic == "table":
            written = sum(offsets(source, topic) or [])
            assert max(len(original), len(copy)) < written / 4, "a side has not compacted"
            assert last_values(original) == last_values(copy), "a key's last value differs"
            original, copy = ({at: it[at] for at in original if at in copy} for it in (original, copy))
        differing = [at for at in original.keys() | copy.keys() if original.get(at) != copy.get(at)]
        assert original and not differing, f"{topic} differs at {sorted(differing)[:5]}"
        count += len(copy)
    assert any(it.value == b"aborted" for it in read(source, "transactions", "read_uncommitted").values())
    assert {it.timestamp[0] for it in read(target, "stamped").values()} == {TIMESTAMP_LOG_APPEND_TIME}
    return count


def run(binary: str, folder: Path) -> None:
    with kafka(folder, 3) as source, Cluster(binary, folder / "seedlog") as target, ThreadPoolExecutor(1) as pool:
        for topic, configs in TOPICS.items():
            output([binary, *creation(topic, *configs), "-b", source.addresses])
        mirrors = [mirror(binary, folder, source.addresses, target.addresses, name=it) for it in ("first", "second")]
        story, load, began = Story(source, target, mirrors), Load(source.addresses), time.monotonic()
        transacting = pool.submit(load.transact)
        with ExitStack() as stack:
            with repeating(load.write, 100):
                stack.callback(load.is_over.set)
                story.grows(source.addresses, "at first")
                story.trim()
                stack.enter_context(mirrors[0])
                story.grows(target.addresses, "at first")
                struck = story.suffer()
            load.is_over.set()
            transacting.result()
            assert not any(it.flush(LIMIT_SECONDS) for it in load.producers), "a write is not acknowledged"
            for topic in TOPICS:
                wait_until("the last marker", partial(is_stable, source.addresses, topic), LIMIT_SECONDS)
                await_level(source.addresses, target.addresses, topic)
            starts = partial(offsets, topic="trimmed", is_start=True)
            wait_until("equal starts", lambda: (it := starts(source.addresses)) and it == starts(target.addresses),
                       LIMIT_SECONDS)
            count = judge(source.addresses, target.addresses)
            held(f"a client reads the same records at the same offsets | {time.monotonic() - began:.0f} s "
                 f"| {count:,} records | {dict(struck)}")
            for command in "verify", "promote":
                printed = target.seedlog("mirror", command, "*", "--from", source.addresses)
                assert len(printed.splitlines()) == len(TOPICS), printed
            held("verify finds no difference, and promote succeeds")
