"""`seedlog dev --brokers 3` under the clients of faults.py: all three fail at once, and a wipe takes one's folder."""
import itertools
import logging
import os
import shutil
import signal
import sys
import tempfile
import time

from broker import Broker, wait_until
from faults import FAULTS, NODES, Voter, create, settled_leaders
from history import judge
from traffic import PARTITIONS, RATE, TOPIC, Traffic


class Three(Broker):
    topic, partitions = Voter.topic, Voter.partitions


def suffer(fault, node, three, traffic):
    if fault == "SIGSTOP":
        three.process.send_signal(signal.SIGSTOP)
        # Longer than any session or lease.
        enough = traffic.sent + 4 * RATE
        wait_until("records that wait", lambda: traffic.sent > enough)
        return three.process.send_signal(signal.SIGCONT)
    three.stop(signal.SIGTERM if fault == "SIGTERM" else signal.SIGKILL)
    if fault == "wipe":
        shutil.rmtree(three.path(f"data/broker-{node}"))
    three.start()


def story(binary, root, seconds):
    end = time.monotonic() + seconds
    three = Three(binary, os.path.join(root, "dev"), options=["--brokers=3", "--config=group.initial.rebalance.delay.ms=0"])
    create(three, TOPIC, len(PARTITIONS))
    traffic = Traffic(three.addr)
    try:
        for count, (fault, node) in enumerate(zip(itertools.cycle(FAULTS), itertools.cycle(NODES))):
            traffic.goes_on(f"before {fault}")
            traffic.is_read(f"before {fault}")
            traffic.wait_until(f"full ISRs before {fault}", lambda: settled_leaders([three]))
            if count >= len(FAULTS) and time.monotonic() > end:
                break
            suffer(fault, node, three, traffic)
        history = traffic.finish()
    finally:
        traffic.runs = False
    three.stop(signal.SIGTERM)
    print(f"   dev --brokers 3 | {count} faults, {judge(history, root)} | held")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="seedlog-together-") as folder:
        logging.basicConfig(filename=os.path.join(folder, "clients"), level=logging.INFO)
        story(os.path.abspath(sys.argv[1]), folder, float(sys.argv[2]))
