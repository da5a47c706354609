"""The broker is killed in a phase of a group's life, which is held still and looked at first."""
import contextlib
import os
import select
import signal
import time

import coordinator
import judges
import wire
from broker import wait_until

# Long enough that a member which a story holds still is not put out meanwhile.
SESSION_MS = 20_000
AT_ONCE = {"group.initial.rebalance.delay.ms": 0}
SLOW_DISK = 1_000_000
BALLAST_PARTITIONS = 100
BALLAST_GROUPS = 1000


def kill(scene, seen):
    """The members stand still afterwards: their new commits would hide the loss of old ones."""
    scene.say(f"kill -9 in {seen}")
    scene.broker.stop(signal.SIGKILL)
    for member in scene.members:
        member.signal(signal.SIGSTOP)


def recover(scene, before):
    scene.broker.start()
    after = scene.committed()
    judges.offsets_intact(before, after, scene.read())
    with contextlib.suppress(FileNotFoundError):
        os.remove(scene.gate)
    for member in scene.members:
        member.signal(signal.SIGCONT)
    offsets = [[offsets[p] for p in judges.PARTITIONS] for offsets in (before, after)]
    scene.settle()
    return f"commits {offsets[0]} before and {offsets[1]} after, {scene.end(before)}"


def kill_in_state(scene, state, why):
    wait_until(state, lambda: scene.group().state == state)
    before = scene.committed()
    group = scene.group()
    assert (group.state, group.members) == (state, 4), group
    assert group.type == "classic" or group.behind, group
    kill(scene, f"{group.state}, a {group.type} group of {group.members}: {why}")
    return recover(scene, before)


def join_with_the_gate_shut(scene, client, habit):
    scene.open(SESSION_MS, AT_ONCE)
    scene.begin(client, 3, habit)
    open(scene.gate, "w").close()
    scene.join(client, habit)
    wait_until(f"a member held while {habit}", lambda: any(member.held for member in scene.members))


def preparing(scene):
    scene.open(SESSION_MS, AT_ONCE)
    scene.begin("confluent", 3)
    scene.members[0].signal(signal.SIGSTOP)
    scene.join("confluent")
    return kill_in_state(scene, "PreparingRebalance", "a stopped member has not joined again")


def completing(scene):
    join_with_the_gate_shut(scene, "aiokafka", "assigning")
    return kill_in_state(scene, "CompletingRebalance", "the leader is held in its assignor")


def revoking(scene):
    join_with_the_gate_shut(scene, "confluent-848", "revoking")
    assert not scene.members[-1].owns, "a partition was assigned before it was revoked"
    return kill_in_state(scene, "Reconciling", "awaiting revocation by a member that is held in its callback")


def committing(scene, client):
    """Commits queue behind large writes to a slow disk, so that they are seen unanswered inside the broker."""
    scene.open(SESSION_MS, AT_ONCE, ["--shards", "1", "--disk-bytes-per-second", str(SLOW_DISK)])
    scene.create("ballast", 1)
    scene.begin(client, 4, "committing")
    before = scene.committed()
    large = wire.produce("ballast", [os.urandom(SLOW_DISK * 9 // 10)], [0])

    def unanswered():
        since = [member.committing_since for member in scene.members]
        return sum(time.monotonic() - moment > 0.3 for moment in since if moment)

    with contextlib.closing(wire.Client(scene.broker.port)) as writer:
        def in_flight():
            if (count := unanswered()) and coordinator.ask(scene.broker.port, (18, 0, b"")):
                return min(count, unanswered())
            if writer.next == 0 or is_answered(writer):
                writer.send(large)

        count = wait_until("a commit in flight", in_flight)
        kill(scene, f"a commit in flight: {count} unanswered for 0.3 s by a broker that answers ApiVersions")
    for member in scene.members:
        before |= {p: offset for p, offset in dict(member.commits).items() if offset > before[p]}
    return recover(scene, before)


def is_answered(client):
    return bool(select.select([client.socket], [], [], 0)[0] and client.receive())


def commit_ballast(scene):
    """So many offsets that loading them takes long enough to be seen."""
    scene.create("ballast", BALLAST_PARTITIONS)
    wait_until("a coordinator", lambda: coordinator.find(scene.broker.port, scene.name))
    scene.committed()
    with contextlib.closing(wire.Client(scene.broker.port)) as client:
        for first in range(0, BALLAST_GROUPS, 50):
            for group in range(first, first + 50):
                client.send(coordinator.commit(f"ballast-{group}", "ballast", range(BALLAST_PARTITIONS), group))
            for _ in range(50):
                errors = coordinator.commit_errors(client.receive()[1])
                assert errors == {0}, f"OffsetCommit answered {errors}"


def restart_into_loading(scene):
    """Whether the broker's first word was that it loads; it is killed either way."""
    scene.broker.start()
    error, _ = coordinator.fetch_offsets(scene.broker.port, scene.name, scene.name)
    # A broker may take a moment to learn that it is the coordinator, before it begins to load.
    end = time.monotonic() + 60
    while error in (15, 16) and time.monotonic() < end:
        time.sleep(0.002)
        error, _ = coordinator.fetch_offsets(scene.broker.port, scene.name, scene.name)
    assert error in (0, coordinator.LOAD_IN_PROGRESS), f"OffsetFetch answered {error}"
    if error:
        kill(scene, "loading: OffsetFetch was answered with COORDINATOR_LOAD_IN_PROGRESS")
    else:
        scene.broker.stop(signal.SIGKILL)
    return error


def loading(scene, client):
    scene.open(SESSION_MS, AT_ONCE | {"offsets.topic.num.partitions": 1})
    commit_ballast(scene)
    scene.begin(client, 4)
    before = scene.committed()
    kill(scene, f"{scene.group().state}, to make it load")
    wait_until("a restart that is seen loading", lambda: restart_into_loading(scene))
    counted = recover(scene, before)
    for group in range(BALLAST_GROUPS):
        found = coordinator.committed(scene.broker.port, f"ballast-{group}", "ballast")
        assert found == dict.fromkeys(judges.PARTITIONS, group), f"ballast-{group} has {found}"
    return f"{BALLAST_GROUPS} other groups intact, {counted}"
