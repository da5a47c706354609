"""Seven clients commit, abort, are fenced, commit offsets, and outlive a change of their coordinator.

Each client is a program with the arguments BROKERS TRANSACTIONAL_ID. It reads one command a line, and prints "ok" with
any results, or "error" with the client's words:

  init                        starts a transactional producer, in place of an earlier one
  begin, commit, abort
  send TOPIC PARTITION VALUE  waits for the acknowledgement
  offset GROUP TOPIC OFFSET   a whole transaction that commits this offset for partition 0
  read TOPIC LAST             prints the values of partition 0 under read_committed, up to the value LAST

The Python clients also have `send_offset`, which is `offset` within an open transaction. Three clients also have:

  flood TOPIC PARTITIONS FROM TO  an idempotent producer spreads these numbers over the partitions, four a millisecond
"""
import re
import select
import signal
import subprocess
import sys
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from itertools import repeat
from pathlib import Path

from common import ONE_COORDINATOR, STATE_TOPIC, TOOLS, java
from confluent_kafka import Consumer, TopicPartition
from harness import ROOT
from harness.cluster import Cluster
from harness.process import bound, wait_until

HERE = ROOT / ".ci/transactions"
PROGRAMS = {
    "java": java("Shell"),
    **{it: [sys.executable, f"{HERE}/shell.py", it] for it in ("confluent-kafka", "kafka-python", "aiokafka")},
    "kafkajs": ["env", f"NODE_PATH={ROOT}/.ci/groups/node_modules", "node", f"{HERE}/shell.js"],
    **{it: [f"{TOOLS}/go-clients", it] for it in ("franz-go", "sarama")},
}
FENCED = re.compile("fenced|old epoch|newer producer", re.IGNORECASE)
LIMIT_SECONDS = 120


class Shell:
    """One process of a client. Its transactional id, its topic and its group are named after the client."""

    def __init__(self, name: str, brokers: Cluster, log: Path) -> None:
        self.name, self.log = name, log
        with log.open("a") as errors:
            self.process = subprocess.Popen(bound([*PROGRAMS[name], brokers.addresses, name]), text=True,
                                            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors)

    def attempt(self, command: str) -> str:
        assert self.process.stdin and self.process.stdout
        print(command, file=self.process.stdin, flush=True)
        is_ready = select.select([self.process.stdout], [], [], LIMIT_SECONDS)[0]
        line = self.process.stdout.readline() if is_ready else ""
        assert line, f"{self.name} does not answer {command!r}:\n{self.log.read_text()[-2000:]}"
        return line.strip()

    def do(self, *commands: str) -> list[str]:
        """Returns the results of the last command."""
        for command in commands:
            outcome, *results = self.attempt(command).split()
            assert outcome == "ok", f"{self.name}, {command}: {' '.join(results)}"
        return results

    def write(self, value: str) -> None:
        self.do("begin", *(f"send {self.name} {index} {value}" for index in range(3)))

    def close(self) -> None:
        self.process.kill()
        self.process.wait()


def commit_abort_and_fence(old: Shell, new: Shell) -> None:
    old.do("init")
    for value, end in ("first", "commit"), ("aborted", "abort"), ("second", "commit"):
        old.write(value)
        old.do(end)
    old.write("zombie")
    new.do("init")
    outcome = old.attempt("commit")
    assert outcome.startswith("error") and FENCED.search(outcome), f"{old.name} is not fenced: {outcome}"
    old.close()
    new.write("third")
    new.do("commit")


def move_coordinator(brokers: Cluster) -> None:
    """The clients then reach their coordinator on connections that are older than its leadership."""
    old = brokers.leader(STATE_TOPIC)
    order = ",".join(str(it) for it in sorted(brokers.brokers, key=lambda it: it == old))
    brokers.seedlog("cluster", "reassign", STATE_TOPIC, f"--replicas={order}", "--wait")
    brokers.seedlog("cluster", "elect", STATE_TOPIC)
    assert brokers.leader(STATE_TOPIC) != old


def kill_coordinator(brokers: Cluster) -> None:
    brokers.brokers[brokers.leader(STATE_TOPIC)].stop(signal.SIGKILL)
    wait_until("a new coordinator", lambda: "Ongoing" in brokers.seedlog("txn", "ls"))


def check_outcome(shell: Shell, brokers: Cluster) -> None:
    name, wanted = shell.name, ["first", "second", "third", "moved", "killed", "last"]
    shell.write("last")
    shell.do("commit")
    assert (values := shell.do(f"read {name} last")) == wanted, f"{name} has read {values}"
    shell.do(f"offset {name} {name} 1")
    with closing(Consumer({"bootstrap.servers": brokers.addresses, "group.id": name, "log_level": 0})) as consumer:
        offset = consumer.committed([TopicPartition(name, 0)], timeout=LIMIT_SECONDS)[0].offset
    assert offset == 1, f"{name} has committed the offset {offset}"
    # The other partitions, through another reader.
    words = ["consume", name, "--until-end", "--isolation=read_committed"]
    wait_until(f"all partitions of {name}", lambda: sorted(brokers.seedlog(*words).split()) == sorted(wanted * 3))
    print(f"   {name} commits, aborts, is fenced, commits an offset, and follows its coordinator | held", flush=True)


def run(binary: str, folder: Path, clients: Sequence[str] = tuple(PROGRAMS)) -> None:
    with Cluster(binary, folder, ONE_COORDINATOR) as brokers, ExitStack() as stack, ThreadPoolExecutor(3) as pool:
        def start(name: str) -> Shell:
            return stack.enter_context(closing(Shell(name, brokers, folder / f"{name}.log")))

        for name in clients:
            brokers.create(name, 3)
        shells = [start(name) for name in clients]
        list(pool.map(lambda it: commit_abort_and_fence(start(it.name), it), shells))
        for value, fail_over in ("moved", move_coordinator), ("killed", kill_coordinator):
            # When its coordinator refuses a connection, kafka-python drops the request and waits for ever.
            stay_open = [it for it in shells if (it.name, value) != ("kafka-python", "killed")]
            list(pool.map(Shell.write, shells, repeat(value)))
            for shell in set(shells) - set(stay_open):
                shell.do("commit")
            fail_over(brokers)
            list(pool.map(Shell.do, stay_open, repeat("commit")))
        for broker in brokers.brokers.values():
            if broker.process.poll() is not None:
                broker.start()
        brokers.leader(STATE_TOPIC)
        list(pool.map(check_outcome, shells, repeat(brokers)))
