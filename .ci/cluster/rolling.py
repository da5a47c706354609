"""A rolling upgrade from feature level 3 to the newest and back, under real clients: rolling.py OLD NEW"""

import logging
import os
import signal
import subprocess
import sys
import tempfile

from broker import free_port, wait_until
from confluent_kafka.admin import AdminClient
from faults import Voter, create, found, settled_leaders
from history import judge
from traffic import PARTITIONS, TOPIC, Traffic, settings


class Rollout:
    """Three brokers under traffic, which are replaced one at a time."""

    def __init__(self, old: str, new: str, root: str) -> None:
        self.new = new
        self.brokers: list[Voter] = found(old, root)
        self.options = {it.node: list(it.options) for it in self.brokers}
        create(self.brokers[0], TOPIC, len(PARTITIONS))
        self.traffic = Traffic(",".join(it.addr for it in self.brokers))

    def changes_level(self, command: str) -> bool:
        argv = [self.new, "cluster", *command.split(), "-b", self.brokers[0].addr]
        return subprocess.run(argv, capture_output=True, check=False).returncode == 0

    def replace(self, broker: Voter, binary: str, options: list[str]) -> None:
        broker.stop(signal.SIGTERM)
        broker.binary, broker.options = binary, self.options[broker.node] + options
        broker.start()
        self.traffic.wait_until("its return", lambda: settled_leaders(self.brokers))
        self.traffic.goes_on(f"with {binary}")
        self.traffic.is_read(f"with {binary}")


def advertised_ports(port: int) -> set[int]:
    """The ports that a client of this port is told."""
    admin = AdminClient(settings(f"127.0.0.1:{port}"))
    return {it.port for it in admin.list_topics(timeout=30).brokers.values()}


def upgrade(rollout: Rollout) -> None:
    ports: list[int] = []
    for broker in rollout.brokers:
        assert not rollout.changes_level("upgrade"), "the level rose above an old build"
        ports.append(free_port())
        rollout.replace(broker, rollout.new, ["--listener", f"inside://127.0.0.1:{ports[-1]}"])
    assert advertised_ports(ports[0]) == {ports[0]}, "level 3 has no named listeners"
    wait_until("the newest level", lambda: rollout.changes_level("upgrade"))
    wait_until("the listeners of all brokers", lambda: advertised_ports(ports[0]) == set(ports))
    rollout.traffic.goes_on("at the newest level")


def downgrade(rollout: Rollout, old: str) -> None:
    for broker in rollout.brokers:
        assert not rollout.changes_level("downgrade --to 3"), "a downgrade lost named listeners"
        rollout.replace(broker, rollout.new, [])
    wait_until("level 3", lambda: rollout.changes_level("downgrade --to 3"))
    for broker in rollout.brokers:
        rollout.replace(broker, old, [])


def main(old: str, new: str, root: str) -> None:
    logging.basicConfig(filename=os.path.join(root, "clients"), level=logging.INFO)
    rollout = Rollout(old, new, root)
    try:
        rollout.traffic.goes_on("at first")
        upgrade(rollout)
        downgrade(rollout, old)
        print(f"   level 3 to the newest and back | {judge(rollout.traffic.finish(), root)} | held")
    except BaseException:
        subprocess.run(["tail", "-n", "20", *(it.path("err") for it in rollout.brokers)], check=False)
        raise
    finally:
        rollout.traffic.runs = False
    for broker in rollout.brokers:
        broker.stop(signal.SIGTERM)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="seedlog-rolling-", ignore_cleanup_errors=True) as folder:
        main(os.path.abspath(sys.argv[1]), os.path.abspath(sys.argv[2]), folder)
