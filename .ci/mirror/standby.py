"""A standby takes over after all brokers of its source were killed under load."""
import signal
from contextlib import closing
from pathlib import Path

from common import Member, creation, mirror, offsets, read
from harness.clients import PARTITIONS, Writer
from harness.cluster import Cluster
from harness.process import LIMIT_SECONDS, held, repeating, wait_until

TOPIC = "orders"


def write(writer: Writer) -> None:
    writer.send(value=f"{writer.sent}", partition=writer.sent % len(PARTITIONS))


def run(binary: str, folder: Path) -> None:
    with (Cluster(binary, folder / "source") as source, Cluster(binary, folder / "standby") as standby,
          mirror(binary, folder, source.addresses, standby.addresses) as copying):
        source.seedlog(*creation(TOPIC))
        writer = Writer(source.addresses, TOPIC)

        def has_offsets() -> bool:
            first.poll()
            return "billing" in standby.seedlog("group", "ls")

        with repeating(lambda: write(writer), 500), closing(Member(source.addresses, TOPIC, "earliest")) as first:
            wait_until("records", lambda: len(first.poll()) > 500, LIMIT_SECONDS)
            wait_until("the group on the standby", has_offsets, LIMIT_SECONDS)
            # The consumer gets ahead of the copy, and the mirror wakes up beside a dead source.
            copying.process.send_signal(signal.SIGSTOP)
            ahead = len(first.seen) + 1_000
            wait_until("records that are not copied", lambda: len(first.poll()) > ahead, LIMIT_SECONDS)
            source.stop(signal.SIGKILL)
            copying.process.send_signal(signal.SIGCONT)
        writer.producer.purge()
        standby.seedlog("mirror", "promote", "*", "--force")
        copied, ends = read(standby.addresses, TOPIC), wait_until("ends", lambda: offsets(standby.addresses, TOPIC))
        assert list(copied) == [(it, offset) for it in PARTITIONS for offset in range(ends[it])], "the copy has a hole"
        assert all(it.value == f"{offset * len(PARTITIONS) + at}".encode() for (at, offset), it in copied.items())
        assert set(first.seen) - set(copied), "the consumer was not ahead of the copy"
        writer = Writer(standby.addresses, TOPIC)
        for _ in range(300):
            write(writer)
        writer.flush()
        new = set(read(standby.addresses, TOPIC)) - set(copied)
        with closing(Member(standby.addresses, TOPIC)) as second:
            wait_until("all new records", lambda: new <= set(second.poll()), LIMIT_SECONDS)
        assert len(new) == 300 and set(copied) <= {*first.seen, *second.seen}, "the group skips a record"
        assert (repeated := len(second.seen) - len(new)) < len(copied), "the group begins anew"
        copying.check()
    held(f"the group skips no copied and no new record | {len(copied):,} copied | {repeated:,} read again")
