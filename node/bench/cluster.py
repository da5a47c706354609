"""Three brokers on this machine: builds of Seedlog, and Apache Kafka with its defaults, in turn.

  cluster.py throughput RUNS WHO...   RF 3, acks=all, 1 KiB records: MB/s, and CPU seconds per GB over all brokers
  cluster.py stalls RUNS WHO...       an idempotent producer's longest wait on the partitions of a broker that fails
  cluster.py partitions RUNS WHO...   10,000 partitions of RF 3: seconds to settle, idle cost, memory

WHO is a binary, or a folder with Kafka's jars; ratios are to the first. Needs confluent-kafka, crc32c, gcc and librdkafka-dev.
"""
import itertools
import os
import re
import signal
import socket
import statistics
import struct
import subprocess
import sys
import tempfile
import threading
import time

from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic
from crc32c import crc32c

import disk

HERE, NODES = os.path.dirname(os.path.abspath(__file__)), (1, 2, 3)
CLIENT, PEER = ({node: f"127.0.0.1:{port + node}" for node in NODES} for port in (18090, 18190))
ALL, VOTERS = ",".join(CLIENT.values()), ",".join(f"{node}@{at}" for node, at in PEER.items())
# A client learns of a new leader from the old one, or when it asks: a paused broker tells nothing.
PRODUCER = {"enable.idempotence": True, "log_level": 0, "bootstrap.servers": ALL}
IMPATIENT = {"socket.timeout.ms": 1000, "request.timeout.ms": 1000, "topic.metadata.refresh.interval.ms": 250,
             "metadata.max.age.ms": 60000}


def seedlog(binary, folder, node):
    return [binary, "start", f"--node-id={node}", f"--data={folder}", f"--listen={CLIENT[node]}",
            f"--peer-listen={PEER[node]}", f"--voters={VOTERS}", "--cluster-id=bench", "--format-if-empty"]


def kafka(jars, folder, node):
    java = ["java", "-Xms1G", "-Xmx1G", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20", "-cp", f"{jars}/*",
            "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
    with open(f"{folder}.properties", "w") as file:
        file.write(f"process.roles=broker,controller\nnode.id={node}\ncontroller.quorum.voters={VOTERS}\nlog.dirs={folder}\n"
                   f"listeners=PLAINTEXT://{CLIENT[node]},CONTROLLER://{PEER[node]}\ncontroller.listener.names=CONTROLLER\n"
                   "min.insync.replicas=2\nleader.imbalance.check.interval.seconds=2\n")
    subprocess.run([*java, "kafka.tools.StorageTool", "format", "-t", "c2VlZGxvZy1iZW5jaC0xNg", "-c", file.name],
                   check=True, capture_output=True)
    return [*java, "kafka.Kafka", file.name]


def until(holds, pause=0.01):
    """Seconds until it does."""
    began = time.monotonic()
    while not holds():
        assert time.monotonic() < began + 180, "not within three minutes"
        time.sleep(pause)
    return time.monotonic() - began


class Cluster:
    def __init__(self, who, root):
        self.root, self.running = root, {}
        self.commands = {node: (kafka if os.path.isdir(who) else seedlog)(who, f"{root}/{node}", node) for node in NODES}

    def start(self, *nodes):
        for node in nodes:
            with open(f"{self.root}/{node}.log", "a") as log:
                self.running[node] = subprocess.Popen(self.commands[node], stdout=log, stderr=log)

    def stop(self, how, *nodes):
        for node in nodes:
            self.running[node].send_signal(how)
        for node in nodes:
            self.running.pop(node).wait()

    def metadata(self):
        admin = AdminClient({"bootstrap.servers": ",".join(CLIENT[it] for it in self.running), "log_level": 0,
                             "reconnect.backoff.ms": 10, "reconnect.backoff.max.ms": 20})
        try:
            return admin.list_topics(timeout=2)
        except KafkaException:
            return None

    def is_settled(self, count):
        """Every broker that runs is in every ISR, and the first of them leads."""
        told = self.metadata()
        rows = [it for topic in told.topics.values() for it in topic.partitions.values()] if told else []
        return told and told.brokers.keys() == self.running.keys() and len(rows) == count and all(
            set(it.isrs) == self.running.keys() and it.leader == next(n for n in it.replicas if n in it.isrs) for it in rows)

    def create(self, names, partitions):
        admin = AdminClient({"bootstrap.servers": ALL})
        for made in admin.create_topics([NewTopic(name, partitions, 3) for name in names]).values():
            made.result()
        until(lambda: self.is_settled(len(names) * partitions))

    def proc(self, name):
        return [open(f"/proc/{it.pid}/{name}").read() for it in self.running.values()]

    def cpu(self):
        return sum(int(ticks) for it in self.proc("stat") for ticks in it.split()[13:15]) / os.sysconf("SC_CLK_TCK")

    def megabytes(self, key):
        return [int(re.search(key + r":\s+(\d+)", it)[1]) * 1024 / 1e6 for it in self.proc("status")]


def throughput(cluster, _):
    load = f"{cluster.root}/load"
    subprocess.run(["gcc", "-O2", "-o", load, f"{HERE}/load.c", "-lrdkafka"], check=True)
    cluster.create(["warm", "measured"], 6)
    for topic, records in ("warm", 500_000), ("measured", 1_000_000):
        before = cluster.cpu()
        seconds = subprocess.check_output([load, ALL, topic, "throughput", str(records), "1024"])
    yield "MB/s", 1024 / float(seconds)
    yield "CPU s per GB", (cluster.cpu() - before) / 1.024
    yield "MB of the largest broker", max(cluster.megabytes("VmRSS"))


def stall(cluster, victim, how, options):
    """200 records a second to each of six partitions."""
    producer, acked, over = Producer(PRODUCER | options), [[] for _ in range(6)], threading.Event()
    led = [it.id for it in cluster.metadata().topics["t"].partitions.values() if it.leader == victim]

    def produce():
        began = time.monotonic()
        for tick in itertools.takewhile(lambda _: not over.is_set(), itertools.count()):
            for index, times in enumerate(acked):
                producer.produce("t", b"x" * 100, partition=index,
                                 on_delivery=lambda error, _, times=times: error or times.append(time.monotonic()))
            time.sleep(max(0, began + tick / 200 - time.monotonic()))
            producer.poll(0)

    threading.Thread(target=produce, daemon=True).start()
    until(lambda: all(len(it) > 200 for it in acked))
    before = [len(it) - 1 for it in acked]
    cluster.running[victim].send_signal(how) if how == signal.SIGSTOP else cluster.stop(how, victim)
    gone = time.monotonic()
    until(lambda: all(it[-1] > gone + 1 for it in acked))
    longest = max(b - a for index in led for a, b in itertools.pairwise(acked[index][before[index]:]))
    cluster.running[victim].send_signal(signal.SIGCONT) if how == signal.SIGSTOP else cluster.start(victim)
    until(lambda: cluster.is_settled(6), 0.1)
    over.set()
    producer.flush()
    return longest


def stalls(cluster, run):
    cluster.create(["t"], 6)
    yield "kill -9, s", stall(cluster, NODES[run % 3], signal.SIGKILL, {})
    yield "SIGTERM, s", stall(cluster, NODES[(run + 1) % 3], signal.SIGTERM, {})
    yield "SIGSTOP, timeouts of 1 s, s", stall(cluster, NODES[(run + 2) % 3], signal.SIGSTOP, IMPATIENT)


def all_acknowledge(cluster):
    """A record for each partition, in one Produce (version 3) to each leader: librdkafka would send 10,000."""
    rest = struct.pack(">hiqqqhii", 0, 0, *[time.time_ns() // 10**6] * 2, -1, -1, -1, 1) + b"\x0e\0\0\0\x01\x02x\0"
    batch = struct.pack(">iqiibI", 21 + len(rest), 0, 9 + len(rest), -1, 2, crc32c(rest)) + rest
    topics, errors = cluster.metadata().topics, []
    for node in cluster.running:
        led = {name: [it.id for it in topic.partitions.values() if it.leader == node] for name, topic in topics.items()}
        body = struct.pack(">hhihhhii", 0, 3, 0, 0, -1, -1, 30_000, len(led)) + b"".join(
            struct.pack(f">h{len(name)}si", len(name), name.encode(), len(ids)) + b"".join(struct.pack(">i", it) + batch for it in ids)
            for name, ids in led.items())
        with socket.create_connection(CLIENT[node].split(":")) as connection:
            connection.sendall(struct.pack(">i", len(body)) + body)
            read = connection.makefile("rb").read
            for _ in range(struct.unpack(">8xi", read(12))[0]):
                read(int.from_bytes(read(2)))
                errors += struct.iter_unpack(">4xh16x", read(22 * int.from_bytes(read(4))))
    return errors == [(0,)] * 10_000


def partitions(cluster, run):
    def settles(*steps):
        """Until every partition has acknowledged a record after them."""
        began = time.monotonic()
        for step in steps:
            step()
        until(lambda: cluster.is_settled(10_000), 0.2)
        until(lambda: all_acknowledge(cluster))
        peaks.extend(cluster.megabytes("VmHWM"))
        return time.monotonic() - began

    names, peaks, victim = [f"t{n}" for n in range(100)], [], NODES[run % 3]
    yield "creation, s", settles(lambda: cluster.create(names, 100))
    yield "full restart, s", settles(lambda: cluster.stop(signal.SIGTERM, *NODES), lambda: cluster.start(*NODES))
    yield "loss of a broker, s", settles(lambda: cluster.stop(signal.SIGKILL, victim))
    yield "its return, s", settles(lambda: cluster.start(victim))
    time.sleep(5)
    before = cluster.cpu()
    time.sleep(10)
    yield "idle, % of a core, all three", (cluster.cpu() - before) * 10
    yield "idle, MB, all three", sum(cluster.megabytes("VmRSS"))
    yield "peak of one, MB", max(peaks)


def main():
    measure, runs, whos = {it.__name__: it for it in (throughput, stalls, partitions)}[sys.argv[1]], int(sys.argv[2]), sys.argv[3:]
    print("commit", subprocess.getoutput(f"git -C {HERE} describe --always --dirty"))
    figures = {}
    for run in range(runs):
        for who in whos[::-1 if run % 2 else 1]:
            with tempfile.TemporaryDirectory() as root:
                # Before any broker runs: a JVM that warms up takes a third of it.
                bare = [("the bare disk before it, MB/s", disk.once(root, 3))] if measure is throughput else []
                cluster = Cluster(who, root)
                try:
                    cluster.start(*NODES)
                    ready = until(lambda: cluster.is_settled(0))
                    for name, value in itertools.chain(bare, [("ready, s", ready)], measure(cluster, run)):
                        figures.setdefault(name, {}).setdefault(who, []).append(round(value, 2))
                except BaseException:
                    print(figures, subprocess.getoutput(f"tail -n 12 {root}/*.log"))
                    raise
                finally:
                    cluster.stop(signal.SIGKILL, *cluster.running)
    for name, rows in figures.items():
        for who, values in rows.items():
            median = statistics.median(values)
            print(f"{name:30} {who:24} {median:8.2f}  x{median / max(statistics.median(rows[whos[0]]), 0.01):<6.2f} {values}")


if __name__ == "__main__":
    main() if len(sys.argv) > 3 else sys.exit(__doc__)
