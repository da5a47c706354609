"""A consumer group, a Streams application and a Flink job move from Kafka, each with unread records."""
from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from common import Member, creation, java, kafka, mirror, read
from harness.clients import Writer, open_transaction
from harness.cluster import Cluster
from harness.process import LIMIT_SECONDS, Process, held, output, wait_until

INPUT, OUTPUTS = "input", ("streams", "flink")
KEYS, AT_ONCE = 7, 700
OPENS = [f"--add-opens=java.base/java.{it}=ALL-UNNAMED" for it in ("lang", "util")]


def write(addresses: str, nth: int) -> None:
    """Writes more input, and an aborted transaction after it."""
    writer = Writer(addresses, INPUT)
    for number in range(nth * AT_ONCE, (nth + 1) * AT_ONCE):
        writer.send(key=f"{number}", value=f"key{number % KEYS}")
    writer.flush()
    open_transaction(addresses, "aborted", INPUT, [0, 2], 60_000).abort_transaction(LIMIT_SECONDS)


@contextmanager
def counting(addresses: str, folder: Path, sink_uid: str, *savepoint: str) -> Iterator[list[Process]]:
    """Runs both applications, and stops them cleanly. Each ends once a file exists."""
    stop = folder / "stop"
    flink = [*OPENS, f"-Djava.io.tmpdir={folder}", "FlinkCount", addresses, str(stop), sink_uid, *savepoint]
    argvs = java("StreamsCount", addresses, str(stop), f"{folder}/state"), java(*flink, jars="flink")
    with ExitStack() as stack:
        logs = (folder / f"{it}.log" for it in OUTPUTS)
        both = [stack.enter_context(Process(argv, log)) for argv, log in zip(argvs, logs, strict=True)]
        yield both
        stop.touch()
        for it in both:
            assert it.process.wait(LIMIT_SECONDS) == 0 and " ERROR " not in it.printed(), it.how_it_ended()
    stop.unlink()


def await_counts(addresses: str, applications: list[Process], inputs: int) -> None:
    def has_all(topic: str) -> bool:
        for it in applications:
            it.check()
        return len(read(addresses, topic, "read_uncommitted")) >= inputs

    wait_until("all counts", lambda: all(map(has_all, OUTPUTS)), LIMIT_SECONDS)


def expect_counts(addresses: str, topic: str, inputs: int) -> None:
    wanted = Counter(f"key{it % KEYS} {it // KEYS + 1}".encode() for it in range(inputs))
    found = Counter(it.value or b"" for it in read(addresses, topic).values())
    assert found == wanted, f"{topic} lacks {list(wanted - found)[:5]}, and has too many {list(found - wanted)[:5]}"


def names_streams_topics(printed: str) -> bool:
    return "changelog" in printed and "repartition" in printed


def run(binary: str, folder: Path) -> None:
    with (kafka(folder) as source, Cluster(binary, folder / "seedlog") as target,
          mirror(binary, folder, source.addresses, target.addresses)):
        old, new = source.addresses, target.addresses
        for topic in INPUT, *OUTPUTS:
            output([binary, *creation(topic), "-b", old])
        write(old, 0)
        with counting(old, folder, "sink") as both, closing(Member(old, INPUT, "earliest")) as first:
            await_counts(old, both, AT_ONCE)
            wait_until("the group's records", lambda: len(first.poll()) == AT_ONCE, LIMIT_SECONDS)
            wait_until("copies of Streams' topics", lambda: names_streams_topics(target.seedlog("topic", "ls")))
            refused = target.brokers[1].attempt("mirror", "promote", "*", "--from", old)
            assert "still reads these topics" in refused.stderr, refused
        [savepoint] = [it for it in both[1].printed().splitlines() if it.startswith("file:")]
        write(old, 1)
        wait_until("the end of Streams' session", lambda: "Stable" not in output([binary, "group", "ls", "-b", old]))
        promoted = target.seedlog("mirror", "promote", "*", "--from", old)
        assert "changelog: promoted" in promoted and "repartition: promoted" in promoted, promoted
        write(new, 2)
        with counting(new, folder, "new sink", savepoint) as both, closing(Member(new, INPUT)) as second:
            await_counts(new, both, 3 * AT_ONCE)
            wait_until("the group's records", lambda: len(second.poll()) >= 2 * AT_ONCE, LIMIT_SECONDS)
        assert sorted(first.seen + second.seen) == list(read(new, INPUT)), "the group repeats or skips a record"
        held(f"a consumer group reads each of {3 * AT_ONCE:,} records once")
        expect_counts(new, "streams", 3 * AT_ONCE)
        assert "restored 0 records" in both[0].printed(), both[0].printed()
        held("an exactly-once Streams application keeps its state directory, and its counts are exact")
        expect_counts(new, "flink", 3 * AT_ONCE)
        held("a Flink job resumes from its savepoint, and its counts are exact")
