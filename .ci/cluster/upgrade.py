"""A rolling upgrade and downgrade under real clients. It needs older builds, so `.ci/run` has it not.

  PYTHONPATH=.ci/clients .ci/venv/bin/python .ci/cluster/upgrade.py LONE OLD NEW

LONE is a build without clusters, OLD one of feature level 1.
"""
import logging
import os
import signal
import subprocess
import sys
import tempfile

from broker import Broker, wait_until
from faults import create, found, settled_leaders
from history import judge
from traffic import PARTITIONS, TOPIC, Traffic

LONE, OLD, NEW = map(os.path.abspath, sys.argv[1:])


def cluster(broker, words):
    return subprocess.run([NEW, "cluster", *words.split(), "-b", broker.addr], capture_output=True, text=True)


def replace(broker, binary, traffic, is_back):
    broker.stop(signal.SIGTERM)
    broker.binary = binary
    broker.start()
    traffic.wait_until("its return", is_back)
    traffic.goes_on(f"with {binary}")
    traffic.is_read(f"with {binary}")


def alone(broker, traffic):
    for binary in NEW, NEW:
        replace(broker, binary, traffic, broker.is_ready)


def rolling(brokers, traffic):
    for broker in brokers:
        assert cluster(brokers[0], "upgrade").returncode != 0, "the level rose above an old build"
        replace(broker, NEW, traffic, lambda: settled_leaders(brokers))
    wait_until("the newest level", lambda: cluster(brokers[0], "upgrade").returncode == 0)
    replace(brokers[1], NEW, traffic, lambda: settled_leaders(brokers))
    wait_until("level 1", lambda: cluster(brokers[0], "downgrade --to 1").returncode == 0)
    for broker in brokers:
        replace(broker, OLD, traffic, lambda: settled_leaders(brokers))


def under_traffic(story, brokers, bootstrap, root):
    traffic = Traffic(bootstrap)
    try:
        traffic.goes_on("at first")
        traffic.is_read("at first")
        story(brokers, traffic)
        print(f"   {story.__name__} | {judge(traffic.finish(), root)} | held", flush=True)
    finally:
        traffic.runs = False


root = tempfile.mkdtemp(prefix="seedlog-upgrade-")
print(f"   folders and logs are in {root}")
logging.basicConfig(filename=os.path.join(root, "clients"), level=logging.INFO)
one = Broker(LONE, os.path.join(root, "lone"), options=["--config", f"num.partitions={len(PARTITIONS)}"])
under_traffic(alone, one, one.addr, root)
three = found(OLD, root)
create(three[0], TOPIC, len(PARTITIONS))
under_traffic(rolling, three, ",".join(it.addr for it in three), root)
