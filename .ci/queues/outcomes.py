"""Without faults, each client's workers and Kafka's own tools get exactly what they ask for."""
import subprocess
from pathlib import Path

from harness.clients import PARTITIONS, Writer
from harness.cluster import Cluster
from harness.process import LIMIT_SECONDS, held, output, wait_until
from workers import DELIVERY_LIMIT, PROGRAMS, Printed, jobs_of, lag, start
from workers import java as java_command

# The deliveries of each job.
COUNTS = {"accept": [1], "reject": [1], "renew": [1], "release": [1, 2], "poison": [*range(1, DELIVERY_LIMIT + 1)]}
LOCK_MS = 3_000


def check_client(binary: str, addresses: str, folder: Path, name: str) -> None:
    """The topic `name` must exist. The brokers may be Kafka's."""
    configs = ["share.auto.offset.reset=earliest", f"share.record.lock.duration.ms={LOCK_MS}"]
    # A lock that only a renewal can keep is too short for the other clients on a busy machine.
    output([binary, "group", "config", name, *configs[:1 + (name == "java")], "-b", addresses])
    writer = Writer(addresses, name)
    for nth, job in enumerate(["accept", "release", "reject", "accept", "poison"] * 6):
        writer.send(value=job, partition=nth % len(PARTITIONS))
    writer.flush()
    with start([*PROGRAMS[name], addresses, name, name, "2"], folder / f"{name}.log") as workers:
        def is_done() -> bool:
            workers.check()
            accepted = [it for it in jobs_of(writer).values() if it not in ("reject", "poison")]
            return Printed.by([workers]).total("confirmed") >= len(accepted) and lag(binary, addresses, name) == 0

        wait_until(f"the workers of {name}", is_done, LIMIT_SECONDS)
        if name == "java":
            writer.send(value="renew", partition=0)
            writer.flush()
            wait_until("a renewed record", is_done, LIMIT_SECONDS)
    printed = Printed.by([workers])
    for place, job in jobs_of(writer).items():
        got = sorted(printed.counts["got"][place])
        assert got == COUNTS[job], f"{name}: the job {job} at {place} has the deliveries {got}"
        assert (job == "renew") == bool(printed.counts["renewed"][place]), f"{name}: renewals of {job} at {place}"


def check_tools(brokers: Cluster) -> None:
    def tool(*words: str) -> list[list[str]]:
        argv = ["org.apache.kafka.tools.consumer.group.ShareGroupCommand", "--bootstrap-server", brokers.addresses]
        return [it.split() for it in output(java_command(*argv, *words)).splitlines() if it.strip()]

    def starts_and_lags() -> list[list[str]]:
        return sorted([row[2], row[3], row[-1]] for row in tool("--describe", *group)[1:])

    group, topic = ["--group", "tools"], ["--topic", "tools"]
    brokers.create("tools", 1)
    subprocess.run([brokers.binary, "produce", "tools", "-b", brokers.addresses], input=b"a\nb\nc\n", check=True)
    tool("--reset-offsets", *group, *topic, "--to-earliest", "--execute")
    assert ["tools", "Empty"] in tool("--list", "--state") and starts_and_lags() == [["0", "0", "3"]]
    consumer = ["org.apache.kafka.tools.consumer.ConsoleShareConsumer", "--bootstrap-server", brokers.addresses]
    assert output(java_command(*consumer, *group, *topic, "--max-messages", "3")).split() == ["a", "b", "c"]
    assert starts_and_lags() == [["0", "3", "0"]]
    held("the console share consumer")
    with start([*PROGRAMS["franz-go"], brokers.addresses, "tools", "tools", "1"], brokers.folder / "tools.log"):
        wait_until("a member", lambda: "members=1" in brokers.seedlog("group", "describe", "tools"))
        assert tool("--describe", *group, "--members")[1][-1] == "tools:0"
        assert tool("--describe", *group, "--state")[1][-2:] == ["Stable", "1"]
    wait_until("no member", lambda: "members=0" in brokers.seedlog("group", "describe", "tools"), LIMIT_SECONDS)
    tool("--delete-offsets", *group, *topic)
    assert "tools/0" not in brokers.seedlog("group", "describe", "tools")
    tool("--delete", *group)
    assert ["tools"] not in tool("--list")
    held("kafka-share-groups.sh lists, describes, resets and deletes")


def run(binary: str, folder: Path) -> None:
    with Cluster(binary, folder) as brokers:
        brokers.seedlog("group", "config", "tools", "share.session.timeout.ms=9000")
        for name in PROGRAMS:
            brokers.create(name, len(PARTITIONS))
            check_client(binary, brokers.addresses, folder, name)
            held(f"{name} accepts, releases and rejects{', and renews' * (name == 'java')}")
        check_tools(brokers)
