"""Rounds of faults under a running story. Each round makes one fault of a broker, and one of the workers on a host."""
import itertools
import random
import time
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import ExitStack
from typing import Protocol

from harness import network
from harness.cluster import NODES, Cluster
from harness.process import Process

# Four rounds have each fault once, and twenty have each pair.
BROKER_FAULTS = ("killed", "paused", "cut off", "cut off from its peers", None)
WORKER_FAULTS = ("paused", "cut off", "killed", None)


class Story(Protocol):
    brokers: Cluster

    def goes_on(self, when: str) -> None:
        """Waits for progress on input that is written from now on."""

    def recovers(self, when: str) -> None:
        """Waits until every broker and worker is back."""


def suffer(story: Story, hosts: Mapping[int, Sequence[Process]], seconds: float) -> None:
    """Runs rounds for so long, and at least four. The faults of a round last until the story goes on."""
    end, made = time.monotonic() + seconds, Counter[str]()
    pairs = zip(itertools.cycle(BROKER_FAULTS), itertools.cycle(WORKER_FAULTS))
    for count, (of_broker, of_host) in enumerate(pairs):
        if count >= len(WORKER_FAULTS) and time.monotonic() > end:
            break
        broker, host, began = random.choice(NODES), random.choice(list(hosts)), time.monotonic()
        what = f"broker {broker} is {of_broker or 'well'} and the workers on host {host} are {of_host or 'well'}"
        with ExitStack() as stack:
            stack.enter_context(network.failing(story.brokers.brokers[broker], broker, of_broker))
            for worker in hosts[host][:1 if of_host == "cut off" else None]:
                stack.enter_context(network.failing(worker, host, of_host))
            story.goes_on(f"while {what}")
            counters, stall = network.dropped_packets(), time.monotonic() - began
            assert not counters or any(counters), f"no packet is dropped while {what}"
            network.heal()
        story.recovers(f"after {what}")
        made.update(f"{who} {it}" for who, it in (("broker", of_broker), ("workers", of_host)) if it)
        print(f"   {what}: all go on after {stall:.0f} s", flush=True)
    print(f"   {made.total()} faults: {', '.join(f'{name} {count}' for name, count in sorted(made.items()))}")
