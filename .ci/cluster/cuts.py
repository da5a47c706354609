"""Network cuts between three brokers, under the clients of faults.py. Times are printed, and never judged."""

import itertools
import logging
import signal
import time
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import faults
from faults import NODES, settled_leaders
from harness import network
from harness.cluster import Cluster
from harness.network import CLIENTS, Drop
from history import judge
from probe import Probe
from traffic import PARTITIONS, TOPIC, Traffic


class Cut(NamedTuple):
    name: str
    drops: list[Drop]
    # A broker that only clients reach.
    isolated: int | None = None

    def spares(self, one: int, other: int) -> bool:
        """Whether the two brokers still hear each other."""
        return all({it.source, it.target} != {one, other} for it in self.drops)

    def links(self, node: int) -> int:
        return sum(self.spares(node, other) for other in NODES if other != node)


class Story:
    def __init__(self, cluster: Cluster) -> None:
        self.brokers, self.peers = cluster.brokers, cluster.peers
        self.traffic = Traffic(cluster.addresses)

    def converge(self, when: str) -> tuple[int, list[int]]:
        """Waits for full ISRs, preferred leaders and one controller. Returns the controller and the leaders."""

        def agreed() -> tuple[int, list[int]] | None:
            leaders = settled_leaders(self.brokers.values())
            controller, *others = set(map(network.controller, NODES))
            return (controller, leaders) if leaders and controller in NODES and not others else None

        self.traffic.goes_on(when)
        self.traffic.is_read(when)
        state: tuple[int, list[int]] = self.traffic.wait_until(f"full ISRs and one controller {when}", agreed)
        return state

    def cuts(self, controller: int) -> list[Cut]:
        one, other = (it for it in NODES if it != controller)

        def links(node: int, *peers: int) -> list[Drop]:
            return [drop for it in peers for drop in (Drop(node, it), Drop(it, node))]

        def one_way(source: int, target: int) -> Drop:
            # A broker sends only on connections that it dialled. Dropping all packets would stop TCP both ways.
            return Drop(source, target, int(self.peers[target].split(":")[1]))

        return [
            Cut("the controller loses peers and clients", [*links(controller, one, other), Drop(CLIENTS, controller)]),
            Cut("a leader loses its peers", links(one, controller, other), isolated=one),
            Cut("the controller loses its peers", links(controller, one, other), isolated=controller),
            Cut("a broker loses its link to the controller", links(other, controller)),
            Cut("two leaders lose their link", links(one, other)),
            Cut("the controller sends, but hears no peer", [one_way(one, controller), one_way(other, controller)]),
            Cut("one leader does not hear another", [one_way(one, other)]),
        ]

    def fail_over(self, cut: Cut) -> tuple[int, list[int]]:
        """Waits until the majority works around the cut. Returns its controller and its leaders."""
        when = f"while {cut.name}"
        witness = max(NODES, key=cut.links)

        def every_rule_drops() -> bool:
            return sum(it > 0 for it in network.dropped_packets()) == len(cut.drops)

        def avoids_cut() -> tuple[int, list[int]] | None:
            # Every broker led partitions with full ISRs, so this needs a change of leaders or ISRs after any cut.
            controller, rows = network.controller(witness), self.brokers[witness].partitions(TOPIC)
            if controller in NODES and cut.links(controller) and len(rows) == len(PARTITIONS):
                if all(len(isr) > 1 and all(cut.spares(leader, int(it)) for it in isr) for leader, _, _, isr in rows):
                    return controller, [leader for leader, *_ in rows]
            logging.info("broker %d has controller %d and partitions %s", witness, controller, rows)
            time.sleep(0.2)
            return None

        self.traffic.wait_until(f"dropped packets {when}", every_rule_drops)
        self.traffic.goes_on(when)
        state: tuple[int, list[int]] = self.traffic.wait_until(f"a controller and ISRs that work {when}", avoids_cut)
        self.traffic.is_read(when)
        return state

    def prober(self, node: int, leaders: list[int]) -> Callable[[int], Probe]:
        """Probes for a partition that this broker leads. It acknowledges one first, so later errors are the cut's."""

        def probe(timeout_ms: int) -> Probe:
            return Probe(self.traffic, self.brokers[node], leaders.index(node), timeout_ms)

        self.traffic.wait_until(f"an acknowledgement of broker {node}", lambda: probe(5_000).response() == 0)
        return probe

    def suffer(self, cut: Cut, controller: int, leaders: list[int]) -> str:
        """Makes the cut, and heals it once the majority has failed over. Returns what was seen."""
        probe = self.prober(cut.isolated, leaders) if cut.isolated else None
        logging.info("%s", cut)
        began = time.monotonic()
        network.cut(cut.drops)
        if probe:
            # This request still waits when the broker learns of the new leader, whose log has passed its offset.
            waiting = probe(50_000)
            errors = [probe(300).expect_failure()]
        new_controller, new_leaders = self.fail_over(cut)
        if probe:
            errors.append(probe(300).expect_failure())
        seen = [
            f"{sum(network.dropped_packets())} packets dropped",
            f"controller {controller} to {new_controller}",
            f"{sum(old != new for old, new in zip(leaders, new_leaders, strict=True))} leaders moved",
            f"stall {self.traffic.stall(PARTITIONS, began):.1f} s",
        ]
        logging.info("the cut heals")
        network.heal()
        if probe:
            seen.append(f"acks=all got errors {[*errors, waiting.expect_failure()]}")
        return ", ".join(seen)


def play(binary: str, root: str, seconds: float) -> None:
    end = time.monotonic() + seconds
    cluster = network.cluster(binary, Path(root))
    cluster.start()
    cluster.create(TOPIC, len(PARTITIONS))
    story = Story(cluster)
    try:
        controller, leaders = story.converge("at first")
        for count in itertools.count():
            cuts = story.cuts(controller)
            if count >= len(cuts) and time.monotonic() > end:
                break
            cut = cuts[count % len(cuts)]
            seen = story.suffer(cut, controller, leaders)
            controller, leaders = story.converge(f"after {cut.name}")
            print(f"   {cut.name:41} | {seen} | held", flush=True)
        history = story.traffic.finish()
    finally:
        story.traffic.runs = False
    cluster.stop(signal.SIGTERM)
    print(f"   {count} network cuts | {judge(history, root)} | held")


if __name__ == "__main__":
    network.run(lambda: faults.main(play))
