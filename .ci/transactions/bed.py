"""Three brokers, and the way this stage starts a JVM."""
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from broker import bound, free_port, wait_until
from faults import NODES, Voter, is_settled

ROOT = Path(__file__).resolve().parents[2]
TOOLS = ROOT / "target/transactions"
STATE_TOPIC = "__transaction_state"
# One partition of each, so that a test can find the coordinators.
ONE_COORDINATOR: dict[str, object] = {"transaction.state.log.num.partitions": 1, "offsets.topic.num.partitions": 1}
LIMIT_SECONDS = 180


def java(*argv: str, jars: str = "kafka") -> list[str]:
    # These JVMs do too little to earn back what their optimising compiler costs.
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m"]
    quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
    return [*bound(["java"]), *options, quiet, "-cp", f"{TOOLS}/classes:{TOOLS}/jars/{jars}/*", *argv]


def output(argv: list[str]) -> str:
    """Runs a program that must succeed."""
    done = subprocess.run(argv, capture_output=True, text=True, timeout=LIMIT_SECONDS)
    assert done.returncode == 0, f"{' '.join(argv)}:\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout


class Daemon:
    """A program that runs until it is killed."""

    def __init__(self, argv: list[str], log: Path) -> None:
        self.argv, self.log = argv, log
        self.start()

    def start(self) -> None:
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.argv, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def check(self) -> None:
        """Fails if the program has ended, unless it was killed."""
        assert self.process.poll() in (None, -signal.SIGKILL), f"{self.log.stem} ended with {self.process.returncode}"


@contextmanager
def daemon(argv: list[str], log: Path) -> Iterator[Daemon]:
    running = Daemon(argv, log)
    try:
        yield running
    except BaseException:
        lines = [it[:300] for it in log.read_text().splitlines() if not it.startswith("\t")]
        print(f"The end of {log.name}:", *lines[-25:], sep="\n")
        raise
    finally:
        running.kill()


class Cluster:
    def __init__(self, binary: str, folder: Path, settings: dict[str, object], kind: type[Voter]) -> None:
        taken: set[int] = set()
        while len(taken) < 2 * len(NODES):
            taken.add(free_port())
        ports = {node: (taken.pop(), taken.pop()) for node in NODES}
        (folder / "key").write_text("the key of this stage's cluster")
        options = [f"{'' if name.startswith('--') else '--config='}{name}={value}" for name, value in settings.items()]
        self.binary = binary
        self.brokers = {node: kind(binary, str(folder), node, ports, options) for node in NODES}
        self.addresses = ",".join(it.addr for it in self.brokers.values())

    def seedlog(self, *words: str) -> str:
        return output([self.binary, *words, "-b", self.addresses])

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
def cluster(binary: str, folder: Path, settings: dict[str, object], kind: type[Voter] = Voter) -> Iterator[Cluster]:
    running = Cluster(binary, folder, settings, kind)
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
