"""Sends the same requests to Kafka and to Seedlog. The responses must be equal, except for those in DIFFERENT."""
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

from harness import jvm, wire
from harness.broker import dev
from harness.clients import PARTITIONS
from harness.process import LIMIT_SECONDS, free_port, held, output, wait_until
from harness.share import ACCEPT, CLOSES, LEAVES, OPENS, REJECT, RELEASE, RENEW, Fetched, Member
from harness.wire import Connection
from outcomes import check_client
from workers import PROGRAMS, java

Steps = Iterator[tuple[str, object]]
UNKNOWN_MEMBER_ID, INVALID_RECORD_STATE = 25, 121
# The steps whose responses differ, each with Seedlog's response, and the words by which docs/queues.md explains it.
DIFFERENT: dict[str, tuple[object, str]] = {
    "heartbeat in a group that does not exist":
        (UNKNOWN_MEMBER_ID, "A heartbeat for a group that is gone gets UNKNOWN_MEMBER_ID"),
    "accept a record that was never delivered":
        (INVALID_RECORD_STATE, "INVALID_REQUEST or UNKNOWN_TOPIC_OR_PARTITION for one that it has never delivered"),
    "accept a record below the start as another member":
        (INVALID_RECORD_STATE, "Kafka confirms any offset below the start"),
    "reject a record again": (0, "A repeated acknowledgement is confirmed"),
    "behind a slow record": ({0: Fetched(acquired=((100, 189, 1),))}, "One slow record does not stop a partition"),
    "acknowledge without a session": (INVALID_RECORD_STATE, "ShareAcknowledge needs no session"),
    "a session epoch out of turn": ("a new record", "Session epochs are not compared"),
}


class Scene:
    """A topic of one partition with three batches of ten records, and a group of the same name."""

    def __init__(self, binary: str, port: int, name: str, stack: ExitStack, *configs: str) -> None:
        self.port, self.name, self.stack = port, name, stack
        self.client = stack.enter_context(Connection(port))
        earliest = "share.auto.offset.reset=earliest"
        output([binary, "group", "config", name, earliest, *configs, "-b", f"127.0.0.1:{port}"])
        self.client.create_topic(name, 1)
        for _ in range(3):
            self.produce(10)

    def produce(self, count: int) -> None:
        request = wire.produce(self.name, [b"job"] * count, [0], time_ms=int(time.time() * 1000))
        wait_until("a leader", lambda: wire.produced(self.client.call(request))[0][1] == 0)

    def member(self, name: str, group: str | None = None) -> Member:
        connection = self.stack.enter_context(Connection(self.port))
        return Member(connection, self.name if group is None else group, name, self.name)

    def joined(self, name: str) -> Member:
        member = self.member(name)
        wait_until("an assignment", lambda: member.heartbeat() == 0 and member.assigned)
        return member


def acquired(member: Member, most: int, is_limit: bool = True) -> tuple[tuple[int, int, int], ...]:
    found = member.fetch({0: []}, most, is_limit=is_limit)
    return found.get(0, Fetched()).acquired if isinstance(found, dict) else ()


def first_records(member: Member, most: int, is_limit: bool = True) -> tuple[tuple[int, int, int], ...]:
    """Waits for records. Either broker may have to load the queue first."""
    return wait_until("records", lambda: acquired(member, most, is_limit))


def released_record(member: Member) -> tuple[int, int, int]:
    """Waits for a redelivery, for less time than a lock lasts. Kafka may deliver new records before it releases."""
    return wait_until("a released record", lambda: next((it for it in acquired(member, 1) if it[2] > 1), None), 30)


def members(new: Callable[..., Scene]) -> Steps:
    scene = new("members")
    stranger = scene.member("stranger")
    yield "describe a group that does not exist", stranger.describe()
    yield "delete the queues of a group that does not exist", stranger.delete_offsets()
    yield "heartbeat in a group that does not exist", stranger.heartbeat(5)
    one, other = scene.joined("one"), scene.joined("other")
    yield "two members share one partition", (one.heartbeat(), one.assigned, other.assigned)
    yield "describe", one.describe()
    yield "heartbeat of an unknown member", stranger.heartbeat(1)
    yield "leave as an unknown member", stranger.heartbeat(LEAVES)
    yield "heartbeat from the future", one.heartbeat(999)
    yield "heartbeat with epoch -2", one.heartbeat(-2)
    yield "join without topics", stranger.heartbeat(0, names_topic=False)
    yield "join without a member id", scene.member("").heartbeat()
    yield "join without a group id", scene.member("one", "").heartbeat()
    yield "change a group with members", (one.reset(0, 0), one.delete_offsets(), one.delete_group())
    yield "leave", (one.heartbeat(LEAVES), other.heartbeat(LEAVES), one.describe())
    yield "reset", (one.reset(0, 12), one.offsets())
    yield "reset a partition that does not exist", one.reset(5, 0)
    yield "fetch after a reset", first_records(back := scene.joined("back"), 3)
    yield "delete the queues", (back.heartbeat(LEAVES), back.delete_offsets(), back.offsets(), back.delete_offsets())
    yield "delete the group", (back.delete_group(), back.describe())


def deliveries(new: Callable[..., Scene]) -> Steps:
    scene = new("deliveries")
    one, other = scene.joined("one"), scene.joined("other")
    yield "a record limit cuts a batch", first_records(one, 4)
    yield "a fetch without a limit takes the rest of a batch", first_records(other, 2, is_limit=False)
    yield "acknowledge each in its way", one.acknowledge(0, (0, 3, [ACCEPT, RELEASE, REJECT, RENEW]))
    yield "a released record comes first", first_records(other, 3)
    yield "accept the record of another member", one.acknowledge(0, (4, 4, [ACCEPT]))
    yield "accept a record that was never delivered", one.acknowledge(0, (25, 25, [ACCEPT]))
    yield "accept one's own and another record", one.acknowledge(0, (3, 4, [ACCEPT]))
    yield "accept a rejected record", one.acknowledge(0, (2, 2, [ACCEPT]))
    yield "accept a record below the start again", one.acknowledge(0, (0, 0, [ACCEPT]))
    yield "accept a record below the start as another member", other.acknowledge(0, (0, 0, [ACCEPT]))
    yield "reject a record again", one.acknowledge(0, (2, 2, [REJECT]))
    yield "batches out of order", other.acknowledge(0, (6, 7, [ACCEPT]), (4, 5, [ACCEPT]))
    yield "too few types", other.acknowledge(0, (4, 6, [ACCEPT, ACCEPT]))
    yield "an unknown type", other.acknowledge(0, (4, 4, [9]))
    yield "acknowledge in a fetch", one.fetch({0: [(3, 3, [ACCEPT])]}, 2)
    yield "renew in a fetch that is no renewal", one.fetch({0: [(12, 12, [RENEW])]}, 1)
    yield "start and lag", one.offsets()
    yield "a fetch of more bytes than there are", one.fetch({0: []}, 1, wait_ms=300, min_bytes=1 << 19)
    yield "fetch a partition that does not exist", one.fetch({7: []}, 1)


def attempts(new: Callable[..., Scene]) -> Steps:
    scene = new("attempts", "share.partition.max.record.locks=100", "share.renew.acknowledge.enable=false")
    one, other = scene.joined("one"), scene.joined("other")
    for count in range(1, 6):
        yield f"attempt {count}", (found := first_records(one, 10))
        assert one.acknowledge(0, (found[0][0], found[-1][1], [RELEASE])) == 0
    yield "the first record is given up", (found := first_records(one, 10))
    yield "a renewal that the group forbids", one.acknowledge(0, (found[0][0], found[0][0], [RENEW]))
    scene = new("slow", "share.partition.max.record.locks=100")
    for _ in range(20):
        scene.produce(10)
    one, other = scene.joined("one"), scene.joined("other")
    yield "a slow record", first_records(one, 1)
    taken = [first_records(other, 500)]
    while isinstance(more := other.fetch({0: []}, 500), dict) and more:
        taken.append(more[0].acquired)
    yield "the last offset within the lock limit", taken[-1][-1][1]
    yield "behind a slow record", other.fetch({0: [(1, 99, [ACCEPT])]}, 500)


def sessions(new: Callable[..., Scene]) -> Steps:
    scene = new("sessions", "share.record.lock.duration.ms=60000")
    one, other = scene.joined("one"), scene.joined("other")
    yield "fetch without a session", one.fetch({0: []}, 1, session_epoch=3)
    yield "close without a session", one.fetch({0: []}, 1, session_epoch=CLOSES)
    yield "acknowledge without a session", one.acknowledge(0, (0, 0, [ACCEPT]), session_epoch=3)
    yield "open with an acknowledgement", one.acknowledge(0, (0, 0, [ACCEPT]), session_epoch=OPENS)
    yield "open with a fetch that acknowledges", one.fetch({0: [(0, 0, [ACCEPT])]}, 1, session_epoch=OPENS)
    yield "a long member id", scene.member("m" * 37).fetch({0: []}, 1)
    one.session_epoch = 0
    yield "open", first_records(one, 2)
    yield "close", one.acknowledge(0, (0, 0, [ACCEPT]), session_epoch=CLOSES)
    yield "a close releases", released_record(other)
    other.connection.close()
    one.session_epoch = 0
    yield "a lost connection releases", released_record(one)
    # Its offset depends on how many fetches came before the broker noticed the lost connection.
    found = one.fetch({0: []}, 1, session_epoch=99)
    is_new = isinstance(found, dict) and [it[2] for it in found.get(0, Fetched()).acquired] == [1]
    yield "a session epoch out of turn", "a new record" if is_new else found


def responses(binary: str, port: int, *group_configs: str) -> dict[str, object]:
    with ExitStack() as stack:
        def new(name: str, *configs: str) -> Scene:
            return Scene(binary, port, name, stack, *group_configs, *configs)

        return {name: it for story in (members, deliveries, attempts, sessions) for name, it in story(new)}


def is_expected(step: str, own: object, theirs: object) -> bool:
    return own == DIFFERENT[step][0] != theirs if step in DIFFERENT else own == theirs


def run(binary: str, folder: Path) -> None:
    with dev(binary, folder / "seedlog") as broker:
        # Kafka has no dead letters. A rejected record would count as lag until its letter is written.
        own = responses(binary, broker.port, "errors.deadletterqueue.topic.name=")
    address = f"127.0.0.1:{(port := free_port())}"
    with jvm.kafka(java(), folder, {
        **jvm.listeners(1, address, {1: f"127.0.0.1:{free_port()}"}),
        "share.coordinator.state.topic.num.partitions": 1,
        "offsets.topic.num.partitions": 1,
        "group.share.min.record.lock.duration.ms": 1000,
        "log.cleaner.dedupe.buffer.size": 2 << 20,
    }) as kafka:
        wait_until("Kafka", lambda: kafka.has_printed(jvm.KAFKA_IS_READY), LIMIT_SECONDS)
        theirs = responses(binary, port)
        for name in PROGRAMS:
            output([binary, "topic", "create", name, f"--partitions={len(PARTITIONS)}", "-b", address])
            check_client(binary, address, folder, name)
        held("the workers of all three clients have the same deliveries on Kafka")
    wrong = [f"{it}: Seedlog {own[it]}, Kafka {theirs[it]}"
             for it in own if not is_expected(it, own[it], theirs[it])]
    assert not wrong, "\n".join(["", *wrong])
    manual = " ".join(Path("docs/queues.md").read_text().split())
    assert not (missing := [it for _, it in DIFFERENT.values() if it not in manual]), f"the manual lacks {missing}"
    held(f"{len(own) - len(DIFFERENT)} responses equal Kafka's, and {len(DIFFERENT)} differ as the manual says")
