"""Four consumers with a partition each: one is killed, then one leaves, and the others take over in time."""
import contextlib
import signal
import time

import judges
from broker import wait_until

SESSION = 6
INITIAL_DELAY = 3


def after_a_kill(scene):
    """(seconds until the others own everything, {the dead member's partition: its last commit})"""
    dead = scene.members[0]
    (partition,) = dead.owns

    began = time.monotonic()
    scene.send_off(dead, signal.SIGKILL)
    dead.ended(-signal.SIGKILL)
    floor = {}

    def taken_over():
        # Its last commit may still be on its way. While it counts as a member, nobody else commits there.
        offset = scene.committed()[partition]
        if scene.group().members == 4:
            floor[partition] = offset
        return scene.shared_out()

    wait_until("three that own all four", taken_over)
    assert floor, "the dead member was put out at once, before its session was over"
    return time.monotonic() - began, floor


def after_a_leave(scene):
    leaver = scene.members[0]
    began = time.monotonic()
    scene.send_off(leaver, signal.SIGTERM)
    wait_until("two that own all four", scene.shared_out)
    seconds = time.monotonic() - began
    leaver.ended(0)
    return seconds


def run(scene, client):
    scene.open(SESSION * 1000, {"group.initial.rebalance.delay.ms": INITIAL_DELAY * 1000})
    scene.begin(client, 4)
    kind = scene.group().type
    assert kind == ("consumer" if client.endswith("848") else "classic"), kind
    killed, floor = after_a_kill(scene)
    judges.in_time("the takeover after a kill", killed, SESSION + 5)
    scene.go_on()
    # kcat commits a record that arrives together with SIGTERM without printing it, against Apache Kafka too.
    with scene.lull() if client == "kcat" else contextlib.nullcontext():
        left = after_a_leave(scene)
    judges.in_time("the handover after a leave", left, 1 + INITIAL_DELAY)
    return (f"{kind}, taken over {killed:.1f} s after a kill (at most {SESSION + 5}) and {left:.1f} s after a leave "
            f"(at most {1 + INITIAL_DELAY}), {scene.end(floor)}, none below the dead member's commit {floor}")
