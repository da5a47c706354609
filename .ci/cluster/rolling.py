"""A rolling upgrade to the newest feature level and back, under real clients: rolling.py OLD NEW

OLD has level 3 or later. A second upgrade ends with a transaction, a longer broker session and a share group,
which rule out the way back.
"""

import json
import logging
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from confluent_kafka.admin import AdminClient
from faults import settled_leaders
from harness import wire
from harness.broker import Broker
from harness.cluster import Cluster
from harness.process import attempt, free_port, wait_until
from history import judge
from traffic import PARTITIONS, TOPIC, Traffic, settings

NAMED_LISTENERS_SINCE = 4
TRANSACTIONS_SINCE = 5
TIMEOUTS_SINCE = 6
SHARE_GROUPS_SINCE = 7
BACKOFF_SINCE = 8
NEWEST = 10
SESSION = "broker.session.timeout.ms"
ALTER_CONFIGS, BROKER = 33, 4


class Rollout:
    """Three brokers under traffic, which are replaced one at a time."""

    def __init__(self, cluster: Cluster, new: str) -> None:
        self.new, self.brokers = new, list(cluster.brokers.values())
        self.options = {it: list(it.options) for it in self.brokers}
        cluster.create(TOPIC, len(PARTITIONS))
        cluster.create("imports", 1)
        self.old_level: int = json.loads(self.seedlog("cluster status -o json").stdout)["feature_level"]
        self.traffic = Traffic(cluster.addresses)
        self.committed = self.worked = ""

    def seedlog(self, command: str, text: str = "") -> subprocess.CompletedProcess[str]:
        return attempt([self.new, *command.split(), "-b", self.brokers[0].addr], text, limit=120)

    def changes_level(self, command: str) -> bool:
        return self.seedlog(f"cluster {command}").returncode == 0

    def transact(self, value: str) -> subprocess.CompletedProcess[str]:
        return self.seedlog("produce imports --transactional-id import", value)

    def commit(self) -> None:
        done = self.transact("committed")
        assert done.returncode == 0, done
        self.committed += "committed\n"
        reading = "consume imports --until-end --isolation read_committed"
        wait_until("the committed records alone", lambda: self.seedlog(reading).stdout == self.committed)

    def work(self) -> subprocess.CompletedProcess[str]:
        return self.seedlog("consume imports --queue workers --until-end --accept-loss")

    def drain_queue(self) -> None:
        """The share group gets each committed record once, whichever builds have served the earlier ones."""
        self.worked += (done := self.work()).stdout
        assert self.worked == self.committed, done

    def set_backoff(self) -> subprocess.CompletedProcess[str]:
        return self.seedlog("group config workers share.retry.backoff.ms=100")

    def lengthen_session(self) -> str | None:
        """Returns the reason of a refusal."""
        resource = bytes([BROKER]) + wire.text("") + wire.array([wire.text(SESSION) + wire.text("4000")])
        with wire.Connection(self.brokers[0].port) as connection:
            response = connection.call((ALTER_CONFIGS, 0, wire.array([resource]) + bytes(1)))
        return str(response.text()) if response.take("8xh") else None

    def replace(self, broker: Broker, binary: str, options: list[str]) -> None:
        broker.stop(signal.SIGTERM)
        broker.binary, broker.options = binary, self.options[broker] + options
        broker.start()
        self.traffic.wait_until("its return", lambda: settled_leaders(self.brokers))
        self.traffic.goes_on(f"with {binary}")
        self.traffic.is_read(f"with {binary}")
        if self.old_level >= TRANSACTIONS_SINCE:
            self.commit()
        if self.old_level >= SHARE_GROUPS_SINCE:
            self.drain_queue()


def advertised_ports(port: int) -> set[int]:
    """The ports that a client of this port is told."""
    admin = AdminClient(settings(f"127.0.0.1:{port}"))
    return {it.port for it in admin.list_topics(timeout=30).brokers.values()}


def upgrade(rollout: Rollout) -> None:
    ports: list[int] = []
    for broker in rollout.brokers:
        if rollout.old_level < NEWEST:
            assert not rollout.changes_level("upgrade"), "the level rose above an old build"
        ports.append(free_port())
        rollout.replace(broker, rollout.new, ["--listener", f"inside://127.0.0.1:{ports[-1]}"])
    if rollout.old_level < NAMED_LISTENERS_SINCE:
        assert advertised_ports(ports[0]) == {ports[0]}, "level 3 has no named listeners"
    if rollout.old_level < TRANSACTIONS_SINCE:
        refused = rollout.transact("early")
        assert refused.returncode != 0 and "seedlog cluster upgrade" in refused.stderr, refused
    if rollout.old_level < TIMEOUTS_SINCE:
        assert "seedlog cluster upgrade" in (why := str(rollout.lengthen_session())), why
    if rollout.old_level < SHARE_GROUPS_SINCE:
        assert "seedlog cluster upgrade" in (why := rollout.work().stderr), why
    if rollout.old_level < BACKOFF_SINCE:
        assert "seedlog cluster upgrade" in (why := rollout.set_backoff().stderr), why
    wait_until("the newest level", lambda: rollout.changes_level("upgrade"))
    wait_until("the listeners of all brokers", lambda: advertised_ports(ports[0]) == set(ports))
    rollout.traffic.goes_on("at the newest level")


def downgrade(rollout: Rollout, old: str) -> None:
    command = f"downgrade --to {rollout.old_level}"
    if rollout.old_level < NAMED_LISTENERS_SINCE:
        for broker in rollout.brokers:
            assert not rollout.changes_level(command), "a downgrade lost named listeners"
            rollout.replace(broker, rollout.new, [])
    wait_until("the old level", lambda: rollout.changes_level(command))
    for broker in rollout.brokers:
        rollout.replace(broker, old, [])


def upgrade_for_good(rollout: Rollout) -> None:
    for broker in rollout.brokers:
        rollout.replace(broker, rollout.new, [])
    wait_until("the newest level", lambda: rollout.changes_level("upgrade"))
    rollout.commit()
    assert (why := rollout.lengthen_session()) is None, why
    # A refusal names one obstacle, and a share group comes before a config.
    newer = "share groups" if rollout.worked else SESSION
    for level, obstacle in (TRANSACTIONS_SINCE - 1, "transaction"), (TRANSACTIONS_SINCE, newer):
        refused = rollout.seedlog(f"cluster downgrade --to {level}")
        assert refused.returncode != 0 and obstacle in refused.stderr, refused
    rollout.drain_queue()
    refused = rollout.seedlog(f"cluster downgrade --to {SHARE_GROUPS_SINCE - 1}")
    assert refused.returncode != 0 and "share groups" in refused.stderr, refused
    assert (done := rollout.set_backoff()).returncode == 0, done
    refused = rollout.seedlog(f"cluster downgrade --to {BACKOFF_SINCE - 1}")
    assert refused.returncode != 0 and "share.retry.backoff.ms" in refused.stderr, refused
    rollout.traffic.goes_on("after a transaction and a share group")


def main(old: str, new: str, root: str) -> None:
    logging.basicConfig(filename=os.path.join(root, "clients"), level=logging.INFO)
    cluster = Cluster(old, Path(root))
    cluster.start()
    rollout = Rollout(cluster, new)
    try:
        rollout.traffic.goes_on("at first")
        upgrade(rollout)
        downgrade(rollout, old)
        upgrade_for_good(rollout)
        verdict = judge(rollout.traffic.finish(), root)
        print(f"   level {rollout.old_level} to the newest, back, and up for good | {verdict} | held")
    except BaseException:
        print(*(it.log_end() for it in rollout.brokers), sep="\n")
        raise
    finally:
        rollout.traffic.runs = False
    cluster.stop(signal.SIGTERM)


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="seedlog-rolling-", ignore_cleanup_errors=True) as folder:
        main(os.path.abspath(sys.argv[1]), os.path.abspath(sys.argv[2]), folder)
