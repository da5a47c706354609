"""Three brokers that fail in turn under a producer and a group. Times are printed, and never judged."""
import atexit
import itertools
import logging
import os
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time

from broker import Broker, bound, free_port, wait_until
from history import judge
from traffic import IMPATIENT, PARTITIONS, RATE, TOPIC, Traffic

NODES = (1, 2, 3)
FAULTS = ("kill -9", "SIGSTOP", "SIGTERM", "wipe")


class Voter(Broker):
    """Its start does not wait: none is ready without the others."""

    hosts = dict.fromkeys(NODES, "127.0.0.1")

    def __init__(self, binary, root, node, ports, options=()):
        self.binary, self.node, self.folder = binary, node, os.path.join(root, str(node))
        self.addr, self.peer = (f"{self.hosts[node]}:{port}" for port in ports[node])
        voters = ",".join(f"{it}@{self.hosts[it]}:{ports[it][1]}" for it in NODES)
        self.options = ["--node-id", str(node), "--data", self.path("data"), "--listen", self.addr,
                        "--peer-listen", self.peer, "--voters", voters, "--cluster-id", root, "--format-if-empty",
                        "--cluster-key-file", os.path.join(root, "key"), "--shards", str(node),
                        "--config", "group.initial.rebalance.delay.ms=0", *options]
        os.makedirs(self.folder)
        self.start()

    def command(self):
        return [self.binary, "start", *self.options]

    def start(self):
        with open(self.path("out"), "wb") as out, open(self.path("err"), "ab") as err:
            self.process = subprocess.Popen(bound(self.command()), stdin=subprocess.DEVNULL, stdout=out, stderr=err)
        atexit.register(self.process.kill)

    def topic(self, *words):
        return subprocess.run([self.binary, "topic", *words, "-b", self.addr], capture_output=True, text=True)

    def partitions(self, topic):
        """Leader, epoch, replicas and ISR of each, as this very broker knows them; none if it cannot tell."""
        rows = [line.split()[1:] for line in self.topic("describe", topic).stdout.splitlines() if "leader=" in line]
        rows = [dict(word.split("=") for word in row) for row in rows]
        return [(int(it["leader"]), it["epoch"], it["replicas"].split(","), it["isr"].split(",")) for it in rows]


def is_settled(rows):
    leader, _, replicas, isr = rows[0]
    return len(isr) == len(NODES) and str(leader) == replicas[0] and all(it == rows[0] for it in rows)


def settled_leaders(brokers):
    """The topic's leaders, once all brokers agree that every ISR is full and led by its preferred replica."""
    if not all([it.is_ready() for it in brokers]):
        return None
    for topic in ("__consumer_offsets", TOPIC):
        views = [it.partitions(topic) for it in brokers]
        odd = [(index, rows) for index, rows in enumerate(zip(*views)) if not is_settled(rows)]
        if odd or not all(views):
            logging.info("%s is not settled: %s", topic, odd[:1])
            # A look starts three processes.
            time.sleep(0.2)
            return None
    return [leader for leader, *_ in views[0]]


def suffer(fault, victim, brokers, traffic):
    """Returns the stall on the victim's partitions as it goes, and on all as it comes back."""
    what = f"after {fault} of broker {victim.node}"
    leaders = traffic.wait_until("full ISRs", lambda: settled_leaders(brokers))
    logging.info("%s of broker %d", fault, victim.node)
    began = time.monotonic()
    if fault == "SIGSTOP":
        victim.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, victim.process.pid, os.WSTOPPED)
    else:
        victim.stop(signal.SIGTERM if fault == "SIGTERM" else signal.SIGKILL)
    traffic.goes_on(what)
    away = traffic.stall([index for index in PARTITIONS if leaders[index] == victim.node], began)
    traffic.is_read(what)
    if fault == "wipe":
        shutil.rmtree(victim.path("data"))
    logging.info("broker %d comes back", victim.node)
    began = time.monotonic()
    if fault == "SIGSTOP":
        victim.process.send_signal(signal.SIGCONT)
    else:
        victim.start()
    traffic.wait_until(f"full ISRs {what}", lambda: settled_leaders(brokers))
    traffic.goes_on(f"{what} and its return")
    return away, traffic.stall(PARTITIONS, began)


def found(binary, root, options=(), kind=Voter):
    with open(os.path.join(root, "key"), "w") as key:
        key.write(os.urandom(16).hex())
    free = set()
    while len(free) < 2 * len(NODES):
        free.add(free_port())
    ports = {node: (free.pop(), free.pop()) for node in NODES}
    began = time.monotonic()
    brokers = [kind(binary, root, node, ports, options) for node in NODES]
    wait_until("a cluster", lambda: all([it.is_ready() for it in brokers]))
    print(f"   three fresh brokers are ready in {time.monotonic() - began:.2f} s")
    return brokers


def create(broker, topic, partitions):
    # An election may make the answer a maybe.
    words = ("create", topic, "--partitions", str(partitions), "--replication-factor", "3")
    wait_until("the topic", lambda: "TOPIC_ALREADY_EXISTS" in broker.topic(*words).stderr)


def story(binary, root, seconds):
    end = time.monotonic() + seconds
    brokers = found(binary, root)
    create(brokers[0], TOPIC, len(PARTITIONS))
    traffic, stalls = Traffic(",".join(it.addr for it in brokers)), {}
    try:
        traffic.goes_on("at first")
        traffic.is_read("at first")
        # Four faults and three brokers: twelve rounds have every pair.
        for fault, victim in zip(itertools.cycle(FAULTS), itertools.cycle(brokers)):
            stalls.setdefault(fault, []).append(suffer(fault, victim, brokers, traffic))
            if len(stalls) == len(FAULTS) and time.monotonic() > end:
                break
        history = traffic.finish()
    finally:
        traffic.runs = False
    for it in brokers:
        it.stop(signal.SIGTERM)
    print(f"   {judge(history, root)}")
    print(f"   {traffic.sent * len(PARTITIONS)} records, {RATE} a second and partition; clients with {IMPATIENT}")
    for fault, pairs in stalls.items():
        away, back = (f"median {statistics.median(it):.2f} s, worst {max(it):.2f} s" for it in zip(*pairs))
        print(f"   {fault:7} | {len(pairs)} times | stall: {away} | at its return: {back} | held")


def main(story):
    root = tempfile.mkdtemp(prefix="seedlog-cluster-")
    logging.basicConfig(filename=os.path.join(root, "clients"), level=logging.INFO, format="%(asctime)s %(message)s")
    try:
        story(os.path.abspath(sys.argv[1]), root, float(sys.argv[2]))
    except BaseException:
        subprocess.run(["tail", "-n", "20", "clients", *(f"{node}/err" for node in NODES)], cwd=root)
        print(f"   folders and logs are kept in {root}", flush=True)
        raise
    shutil.rmtree(root)


if __name__ == "__main__":
    main(story)
