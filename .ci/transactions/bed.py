"""Three brokers, and the way this stage starts a JVM."""
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from broker import bound, free_port, wait_until
from faults import NODES, Voter, is_settled

ROOT = Path(__file__).resolve().parents[2]
TOOLS = ROOT / "target/transactions"
STATE_TOPIC = "__transaction_state"


def java(*argv: str) -> list[str]:
    # These JVMs do too little to earn back what their optimising compiler costs.
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m"]
    quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
    return [*bound(["java"]), *options, quiet, "-cp", f"{TOOLS}/classes:{TOOLS}/jars/*", *argv]


class Cluster:
    def __init__(self, binary: str, folder: Path, settings: dict[str, object]) -> None:
        taken: set[int] = set()
        while len(taken) < 2 * len(NODES):
            taken.add(free_port())
        ports = {node: (taken.pop(), taken.pop()) for node in NODES}
        (folder / "key").write_text("the key of this stage's cluster")
        options = [f"--config={name}={value}" for name, value in settings.items()]
        self.binary = binary
        self.brokers = {node: Voter(binary, str(folder), node, ports, options) for node in NODES}
        self.addresses = ",".join(it.addr for it in self.brokers.values())

    def seedlog(self, *words: str) -> str:
        done = subprocess.run([self.binary, *words, "-b", self.addresses], capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, f"seedlog {' '.join(words)}: {done.stderr}"
        return done.stdout

    def create(self, topic: str, partitions: int) -> None:
        self.seedlog("topic", "create", topic, f"--partitions={partitions}", "--replication-factor=3")

    def leader(self, topic: str) -> int:
        """The leader of the topic's first partition, once all brokers agree that it is the preferred one."""
        def agreed() -> list[int]:
            views = [it.partitions(topic)[:1] for it in self.brokers.values() if it.is_ready()]
            rows = [row for view in views for row in view]
            return [rows[0][0]] if len(rows) == len(NODES) and is_settled(rows) else []

        return int(wait_until(f"a full ISR of {topic}", agreed)[0])


@contextmanager
def cluster(binary: str, folder: Path, settings: dict[str, object]) -> Iterator[Cluster]:
    running = Cluster(binary, folder, settings)
    try:
        wait_until("three brokers", lambda: all([it.is_ready() for it in running.brokers.values()]))
        yield running
    except BaseException:
        for node, broker in running.brokers.items():
            print(f"The end of broker {node}'s log:\n{Path(broker.path('err')).read_text()[-1500:]}")
        raise
    finally:
        for broker in running.brokers.values():
            broker.process.kill()
            broker.process.wait()
