"""The four consumers of .ci/groups on three replicas, while the broker that coordinates them is killed."""
import concurrent.futures
import functools
import os
import signal
import sys

import coordinator
import faults
import groups
import judges
import takeover
import wire
from broker import wait_until
from scene import Scene


class Cluster:
    """Three brokers in the place of a scene's one: questions go to the group's coordinator."""

    def __init__(self, brokers, group):
        self.brokers, self.group = brokers, group
        self.addr = ",".join(it.addr for it in brokers)

    def coordinator(self):
        def find():
            error, node = coordinator.ask(port_of(self.brokers[0]), (10, 0, wire.text(self.group))).take("hi")
            return not error and next((it for it in self.brokers if it.node == node), None)
        return wait_until("a coordinator that lives", find)

    @property
    def port(self):
        return port_of(self.coordinator())

    @property
    def process(self):
        return self.brokers[0].process

    def path(self, name):
        return self.brokers[0].path(name)

    def stop(self, sig):
        for it in self.brokers:
            it.stop(sig)


def port_of(broker):
    return int(broker.addr.split(":")[1])


class Replicated(Scene):
    def start_broker(self, settings, options=()):
        options = [*options, *(word for pair in settings.items() for word in ("--config", "%s=%s" % pair))]
        self.broker = Cluster(faults.found(self.binary, self.folder, options), self.name)

    def create(self, topic, partitions):
        faults.create(self.broker.brokers[0], topic, partitions)


def story(scene, client):
    """A member dies together with the coordinator: the next one knows of it only from the log, and must put it out."""
    scene.open(takeover.SESSION * 1000)
    scene.begin(client, 4)
    before, victim, dead = scene.committed(), scene.broker.coordinator(), scene.members[0]
    scene.send_off(dead, signal.SIGKILL)
    victim.stop(signal.SIGKILL)
    scene.broker.brokers.remove(victim)
    dead.ended(-signal.SIGKILL)
    # Nobody commits for the dead member's partition yet, which would hide a loss.
    judges.offsets_intact(before, scene.committed(), scene.read())
    scene.settle()
    scene.go_on()
    takeover.after_a_leave(scene)
    return f"from broker {victim.node} to {scene.broker.coordinator().node}, {scene.end(before)}"


def play(client):
    return groups.play(os.path.abspath(sys.argv[1]), f"moving-{client}", functools.partial(story, client=client), Replicated)


if __name__ == "__main__":
    with concurrent.futures.ThreadPoolExecutor() as pool:
        sys.exit(not all(list(pool.map(play, ("confluent", "confluent-848")))))
