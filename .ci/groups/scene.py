"""What a story is played with: a broker, a topic and a group of the story's name, members, and a writer."""
import contextlib
import os
import re
import signal
import subprocess
import sys
import threading
import time

from confluent_kafka import Producer

import coordinator
import judges
import wire
from broker import Broker, bound, wait_until

HERE = os.path.dirname(os.path.abspath(__file__))


def command(client, address, name, session_ms, gate, habit):
    if client == "kafkajs":
        return ["node", f"{HERE}/member.js", address, name, str(session_ms)]
    if client == "kcat":
        settings = (f"session.timeout.ms={session_ms}", "heartbeat.interval.ms=500", "auto.offset.reset=earliest")
        options = [word for setting in settings for word in ("-X", setting)]
        return ["kcat", "-b", address, "-u", "-f", "record %p %o %s\n", *options, "-G", name, name]
    return [sys.executable, f"{HERE}/member.py", client, address, name, str(session_ms), gate, habit]


class Member:
    """A consumer's process, and what it has said so far."""

    def __init__(self, argv, log):
        self.owns, self.read, self.commits = set(), [], {}
        self.held, self.committing_since, self.log = False, None, log
        self.process = subprocess.Popen(
            bound(argv), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self.listener = threading.Thread(target=self.listen, daemon=True)
        self.listener.start()

    def listen(self):
        with open(self.log, "w", buffering=1) as log:
            for line in self.process.stdout:
                log.write(f"{time.monotonic():.3f} {line}")
                self.hear(line)

    def hear(self, line):
        # kcat writes its notes in pieces, and librdkafka's threads log in between.
        if record := re.search(r"record (\d+) (\d+) (\S+)$", line):
            self.read.append((int(record[1]), int(record[2]), record[3]))
        match line.split():
            case ["owns", *partitions]:
                self.owns = set(map(int, partitions))
            case ["%", "Group", _, "rebalanced", *rest]:
                self.owns = set(map(int, re.findall(r"\[(\d+)\]", line))) if "assigned:" in rest else set()
            case ["held"]:
                self.held = True
            case ["committing"]:
                self.committing_since = time.monotonic()
            case ["committed", partition, offset]:
                self.commits[int(partition)], self.committing_since = int(offset), None

    def signal(self, sig):
        assert self.process.poll() is None, f"a member had ended with {self.process.returncode}"
        self.process.send_signal(sig)

    def ended(self, code):
        assert self.process.wait(60) == code, f"a member ended with {self.process.returncode}"
        self.listener.join()


class Writer(threading.Thread):
    """Ten records a second for each partition, and where the broker said that each one lies."""

    def __init__(self, address, topic):
        super().__init__(daemon=True)
        self.topic, self.written, self.errors, self.over = topic, {}, [], threading.Event()
        self.sent, self.turn = 0, threading.Lock()
        self.producer = Producer({"bootstrap.servers": address, "enable.idempotence": True, "log_level": 2,
                                  "reconnect.backoff.max.ms": 500})
        self.start()

    def delivered(self, error, message):
        if error:
            self.errors.append(error)
        else:
            self.written[message.partition(), message.offset()] = message.value().decode()

    def run(self):
        while not self.over.wait(0.1):
            with self.turn:
                for partition in judges.PARTITIONS:
                    self.producer.produce(self.topic, f"r{self.sent}", partition=partition, on_delivery=self.delivered)
                    self.sent += 1
            self.producer.poll(0)

    def finish(self):
        self.over.set()
        self.join()
        self.producer.flush(60)
        assert len(self.written) == self.sent, f"{len(self.written)} of {self.sent} written: {self.errors[:3]}"


class Scene:
    def __init__(self, binary, name, folder):
        self.binary, self.name, self.folder = binary, name, folder
        self.gate = os.path.join(folder, "gate")
        self.broker = self.writer = None
        self.everyone, self.members = [], []

    def say(self, words):
        print(f"   {self.name}: {words}\n", end="", flush=True)

    def start_broker(self, settings, options=()):
        options = [*options, *(word for pair in settings.items() for word in ("--config", "%s=%s" % pair))]
        self.broker = Broker(self.binary, os.path.join(self.folder, "broker"), options=options)

    def create(self, topic, partitions, configs=()):
        error = wire.topic_error(coordinator.ask(self.broker.port, wire.create(topic, partitions, configs)))
        assert error == 0, f"CreateTopics answered {error}"

    def open(self, session_ms, settings=None, options=()):
        """A broker and the topic, for members of either protocol with this session timeout."""
        self.session_ms = session_ms
        # A member of a KIP-848 group is told its times by the broker, whose least ones are far longer.
        times = {"group.consumer.session.timeout.ms": session_ms, "group.consumer.min.session.timeout.ms": session_ms,
                 "group.consumer.heartbeat.interval.ms": 500, "group.consumer.min.heartbeat.interval.ms": 500}
        self.start_broker(times | (settings or {}), options)
        self.create(self.name, len(judges.PARTITIONS))

    def join(self, client, habit="none"):
        argv = command(client, self.broker.addr, self.name, self.session_ms, self.gate, habit)
        member = Member(argv, os.path.join(self.folder, f"member-{len(self.everyone)}"))
        self.everyone.append(member)
        self.members.append(member)
        return member

    def send_off(self, member, sig):
        member.signal(sig)
        self.members.remove(member)

    def group(self):
        return coordinator.describe(self.broker.port, self.name)

    def committed(self):
        return wait_until("a coordinator", lambda: coordinator.committed(self.broker.port, self.name, self.name))

    def read(self):
        return [record for member in self.everyone for record in list(member.read)]

    def shared_out(self):
        for member in self.members:
            assert member.process.poll() is None, f"a member ended with {member.process.returncode}"
        return judges.shared_out([member.owns for member in self.members])

    def settle(self):
        """The group, once the members say that they own everything and the broker agrees."""
        def stable():
            group = self.shared_out() and self.group()
            return group and (group.state, group.members) == ("Stable", len(self.members)) and group

        return wait_until("a stable group that owns every partition", stable)

    def begin(self, client, count, habit="none"):
        """Members that have settled, with records flowing and a commit for every partition."""
        for _ in range(count):
            self.join(client, habit)
        self.settle()
        self.writer = Writer(self.broker.addr, self.name)
        self.go_on()

    @contextlib.contextmanager
    def lull(self):
        """No record is on its way to a member meanwhile."""
        with self.writer.turn:
            wait_until("all records read", lambda: len({record[:2] for record in self.read()}) == self.writer.sent)
            yield

    def go_on(self):
        """Waits until every partition has been read further than now, and that is committed."""
        read = self.read()
        reached = {p: max((offset for at, offset, _ in read if at == p), default=-1) + 1 for p in judges.PARTITIONS}
        wait_until("new commits", lambda: all(offset > reached[p] for p, offset in self.committed().items()))

    def end(self, floors):
        """Lets the group read and commit everything, and judges what it read."""
        self.go_on()
        self.writer.finish()
        written = self.writer.written
        ends = {p: sum(at == p for at, _ in written) for p in judges.PARTITIONS}
        wait_until(f"commits at the ends {ends}", lambda: self.committed() == ends)
        group = self.settle()
        for member in self.members:
            member.signal(signal.SIGKILL)
            member.ended(-signal.SIGKILL)
        repeats = judges.repeats(written, self.read(), floors)
        return f"{group.state} with {group.members}, {len(written)} records, 0 missed, {repeats} repeats"

    def last_words(self):
        """The end of what each process said, since a run in CI leaves no folder to look into."""
        words = []
        for log in [member.log for member in self.everyone] + ([self.broker.path("err")] if self.broker else []):
            with open(log) as file:
                lines = [line for line in file if not re.match(r"\S+ (record|committing|committed)\b", line)]
            words += [f"{os.path.basename(log)}: {line[:300].rstrip()}\n" for line in lines[-6:]]
        return "".join(words)

    def clear(self):
        if self.writer:
            self.writer.over.set()
            self.writer.join()
            self.writer.producer = None
        for holder in self.everyone + ([self.broker] if self.broker else []):
            holder.process.kill()
            holder.process.wait()
        for member in self.everyone:
            member.listener.join()
