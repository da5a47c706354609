"""Runs applications under `seedlog chaos`, and checks its verdicts."""
import json
import os
import re
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from harness import ROOT
from harness.jvm import java
from harness.parts import run_parts
from harness.process import attempt, held, output
from harness.recipes import recipe

HERE = Path(__file__).parent
TOOLS = ROOT / "target/chaos"
CLASS_PATH = f"{TOOLS}/classes:{TOOLS}/jars/chaos/*"
PAGE = "docs/testing.md"
# The runs mostly wait.
SIDE_BY_SIDE = int(os.environ.get("SIDE_BY_SIDE", 4))
SEEDS_MAX = 5

TOPIC = ["--topic", "orders partitions=3"]
FED = [*TOPIC, "--feed", "orders"]
COPY = [*FED, "--expect", "copy orders invoices by key"]
COPY_ONCE = [*FED, "--expect", "copy orders invoices by key once"]
# Each fault can use up one of a record's attempts.
QUEUE_CONFIGS = "share.auto.offset.reset=earliest share.record.lock.duration.ms=5s share.delivery.count.limit=25"
QUEUE = [*COPY, "--group", f"billing {QUEUE_CONFIGS}"]


@dataclass(frozen=True)
class Mistake:
    application: str
    flags: list[str]
    level: str
    kind: str
    # The finding's summary or its evidence must have these words.
    words: str


MISTAKES = [
    Mistake("retries_without_idempotence", TOPIC, "error", "duplicate", "twice"),
    Mistake("seeks_to_the_end_at_each_assignment", FED, "error", "skipped", "group billing"),
    Mistake("waits_for_a_stale_lock_file", [*FED, "--settle", "10s"], "error", "stall", "group billing"),
    Mistake("waits_for_a_stale_lock_file_as_a_worker", [*QUEUE, "--settle", "20s"], "error", "stall", "share group"),
    Mistake("commits_before_it_writes", COPY, "error", "copy", "killed before it had written"),
    Mistake("accepts_before_it_writes", QUEUE, "error", "copy", "accepted these records, and the application was"),
    Mistake("copies_without_a_transaction", COPY_ONCE, "error", "copy", "repeated in invoices"),
    Mistake("exits_after_a_timeout", TOPIC, "error", "exit", "exit code 1"),
    Mistake("sends_again_after_a_timeout", TOPIC, "warning", "resent", "again"),
    Mistake("never_retries", TOPIC, "warning", "given-up", "not written"),
    Mistake("exits_within_a_transaction", TOPIC, "warning", "open-transaction", "writer"),
    Mistake("waits_for_the_leader_alone", TOPIC, "warning", "settings", "acks=1"),
    Mistake("reads_aborted_records", TOPIC, "warning", "settings", "aborted"),
]


@dataclass(frozen=True)
class Pair:
    """A service with one mistake, which has a correct twin."""

    client: str
    name: str
    flags: list[str]
    kind: str
    # The finding must have these words.
    words: str


def expect(expectation: str, feed: str = "orders") -> list[str]:
    return ["--feed", feed, "--expect", expectation]


def query(table: str) -> list[str]:
    return ["--query", f'{table}=sqlite3 "$SEEDLOG_STATE_DIR/shop.db" "select id from {table}"']


AT_LEAST_ONCE = expect("copy orders invoices by key")
ONCE = expect("copy orders invoices by key once")
PAIRS = [
    Pair("Java", "accepts_before_its_threads_finish",
         [*AT_LEAST_ONCE, "--group", "billing share.auto.offset.reset=earliest share.delivery.count.limit=25"],
         "copy", "accepted these records"),
    Pair("KafkaJS", "does_not_await_its_sends", AT_LEAST_ONCE, "copy", "killed before it had written"),
    Pair("Python", "marks_its_outbox_early", [*expect("copy outbox invoices by key"), *query("outbox")], "copy",
         "Mark a row as sent only after"),
    Pair("Java", "commits_offsets_after_the_transaction", ONCE, "copy", "offsets in one transaction"),
    Pair("Python", "buffers_behind_auto_commit", AT_LEAST_ONCE, "copy", "Turn auto-commit off"),
    Pair("Python", "auto_commits_unawaited_sends", AT_LEAST_ONCE, "copy", "Turn auto-commit off"),
    Pair("Python", "aborts_without_a_rewind", ONCE, "copy", "After an abort, seek"),
    Pair("Python", "commits_before_it_stores", [*AT_LEAST_ONCE, *query("invoices")], "copy", "database's transaction"),
    Pair("Python", "stores_without_a_unique_key", [*ONCE, *query("invoices")], "copy", "a unique key"),
    Pair("Java", "drops_its_buffer_at_a_rebalance", AT_LEAST_ONCE, "copy", "lost in a rebalance"),
    Pair("Java", "commits_as_a_zombie", [*ONCE, "--instances", "2"], "copy", "repeated in invoices"),
    Pair("Go", "commits_at_shutdown_without_its_output", AT_LEAST_ONCE, "copy", "obeyed SIGTERM"),
    Pair("Go", "commits_a_transaction_after_a_failed_send", ONCE, "copy", "in which a send has failed"),
    Pair("Go", "handles_one_key_in_parallel", expect("order orders invoices by value", "orders keys=10"), "order",
         "out of order"),
    Pair("Python", "retries_out_of_order", expect("order orders invoices by value", "orders keys=10"), "order",
         "enable.idempotence=true"),
]
PAIR_COMMANDS = {
    "Java": java(CLASS_PATH, "-Dorg.slf4j.simpleLogger.defaultLogLevel=off", "Pairs"),
    "KafkaJS": ["node", "--no-warnings", str(HERE / "pairs.js")],
    "Python": [sys.executable, str(HERE / "pairs.py")],
    "Go": [str(TOOLS / "pairs")],
}

UNUSUAL = {
    "is_slow_and_has_not_committed_yet": "duration 3s\nfeed orders",
    "waits_behind_an_open_transaction": "duration 3s\nfeed orders",
    "writes_late_from_an_outbox": "duration 2s\nfeed orders\nexpect copy orders invoices by key once",
    "repeats_its_work_with_the_same_timestamps": "topic orders\non produce 3 crash app for 1ms",
    "commits_every_200_records": "duration 3s\nfeed orders",
    "rebalances_cooperatively": "duration 8s\ntopic orders partitions=2\nfeed orders\non commit 1 rebalance billing",
    # The coordinator restores the dead member, whose session would outlast the settle time.
    "shares_its_group": "duration 9s\ninstances 2\ntopic orders partitions=2\nfeed orders\nat 5s pause app/1 for 3s\n"
                        "at 6s crash app/0 for 1ms\nat 7s crash coordinator of billing for 1ms",
    # Its moments are done long before that fault.
    "only_produces": "duration up to 2m\nat 40s crash n0 for 1s",
}


# Its child would live as long as the cluster.
FORKING_TEST = """
import multiprocessing, socket, time


def wait_for_the_end(address):
    host, port = address.split(":")
    while socket.socket().connect_ex((host, int(port))) == 0:
        time.sleep(0.1)


def test_forks(seedlog_cluster):
    address = seedlog_cluster.bootstrap.split(",")[0]
    multiprocessing.get_context("fork").Process(target=wait_for_the_end, args=[address]).start()
"""


def seeded(seed: int) -> list[str]:
    return ["--seed", str(seed), "--for", "10s"]


def chaos(binary: str, out: Path, flags: list[str], command: list[str]) -> dict[str, Any]:
    """Returns the report of a run. Its text gets the application's output."""
    argv = [binary, "chaos", "--out", str(out), *flags, "--", *command]
    done = attempt(argv, limit=300)
    assert done.returncode in (0, 1) and (out / "report.json").exists(), f"{argv}: {done.stderr[-3000:]}"
    report: dict[str, Any] = json.loads((out / "report.json").read_text())
    assert report["passed"] == (done.returncode == 0) and report["text"] in done.stderr
    report["text"] = f"{' '.join(argv)}\n{done.stderr[-6000:]}"
    return report


def catch(binary: str, folder: Path, mistake: Mistake) -> None:
    def run(seed: int, form: str) -> dict[str, Any]:
        out = folder / f"{mistake.application}-{form}-{seed}"
        command = [sys.executable, str(HERE / "faulty.py"), mistake.application, form, str(out)]
        return chaos(binary, out, [*seeded(seed), *mistake.flags], command)

    def is_wanted(it: dict[str, Any]) -> bool:
        words = it["summary"] + it["evidence"]
        # A busy machine can cause a timeout too, before any fault.
        has_cause = bool(it["fault"]) or mistake.kind == "settings"
        return (it["level"], it["kind"]) == (mistake.level, mistake.kind) and mistake.words in words and has_cause

    first = int(os.environ.get("FIRST_SEED", 0))
    for seed in range(first, first + SEEDS_MAX):
        report = run(seed, "faulty")
        if found := next(filter(is_wanted, report["findings"]), None):
            break
    assert found, f"{mistake} is not caught:\n{report['text']}"
    assert found["remedy"], found
    assert mistake.kind == "exit" or found["client"] in ("reader", "writer"), found
    assert mistake.kind in ("exit", "given-up") or found["offsets"], found
    twin = run(seed, "mended")
    assert twin["passed"] and mistake.kind not in twin["kinds"], twin["text"]
    held(f"{mistake.application}: {mistake.kind} with seed {seed}, and none for its twin")


def faulty(binary: str, folder: Path) -> None:
    with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        list(pool.map(lambda it: catch(binary, folder, it), MISTAKES))


def run_pairs(binary: str, folder: Path, form: str, judge: Callable[[Pair, dict[str, Any]], bool]) -> None:
    """Runs one form of each service with the manual's first command."""
    # One run may miss a mistake or a moment. A measurement counts that miss.
    seeds_max = 1 if "INVOCATIONS" in os.environ else 3

    def run(pair: Pair, nth: int) -> str:
        """Returns what is wrong."""
        command = [*PAIR_COMMANDS[pair.client], pair.name, form]
        for seed in range(seeds_max):
            name = f"{pair.name}-{form}-{nth}-{seed}"
            seeding = ["--seed", str(seed + first + nth)] if seed or first else []
            report = chaos(binary, folder / name, ["--up-to", "2m", *seeding, *pair.flags], command)
            if judge(pair, report):
                kinds, fewest = report["kinds"] or "no finding", min(report["moments"].values())
                held(f"{name}: {kinds} after {report['seconds']:.0f} s, {fewest} or more tries")
                return ""
            kept = shutil.copytree(folder / name, TOOLS / "failed" / name)
            print(f"   {name}: wrong verdict after {report['seconds']:.0f} s", flush=True)
            # An accused twin gets no second try.
            if form == "right" and not report["passed"]:
                break
        return f"{report['text']}\nIts files are in {kept}."

    first, only = int(os.environ.get("FIRST_SEED", 0)), os.environ.get("ONLY", "")
    runs = [(it, nth) for nth in range(int(os.environ.get("INVOCATIONS", 1))) for it in PAIRS if only in it.name]
    with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        failures = list(filter(None, pool.map(lambda it: run(*it), runs)))
    assert not failures, "\n\n".join(failures)


def wrong(binary: str, folder: Path) -> None:
    def is_caught(pair: Pair, report: dict[str, Any]) -> bool:
        errors = [it for it in report["findings"] if (it["level"], it["kind"]) == ("error", pair.kind)]
        return any(pair.words in it["summary"] + it["evidence"] + it["remedy"] for it in errors)

    run_pairs(binary, folder, "wrong", is_caught)


def twins(binary: str, folder: Path) -> None:
    run_pairs(binary, folder, "right", lambda _, report: report["passed"] and all(report["moments"].values()))


def unusual(binary: str, folder: Path) -> None:
    def run(name: str) -> str:
        """Returns what is wrong."""
        story = folder / f"{name}.chaos"
        story.write_text(f"chaos 1\n{UNUSUAL[name]}")
        settle = {"commits": ["--settle", "10s"], "shares": ["--settle", "25s"]}.get(name.split("_")[0], [])
        command = [sys.executable, str(HERE / "unusual.py"), name]
        report = chaos(binary, folder / name, ["--story", str(story), *settle], command)
        if not report["passed"]:
            return str(report["text"])
        held(f"{name}: no error")
        return ""

    with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        wrong = list(filter(None, pool.map(run, UNUSUAL)))
    assert not wrong, "\n\n".join(wrong)


def correct(binary: str, folder: Path) -> None:
    clients = {
        "Java": java(CLASS_PATH, "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "Correct"),
        "librdkafka": [sys.executable, str(HERE / "correct.py")],
        "franz-go": [str(TOOLS / "correct")],
    }
    roles = {"producer": TOPIC, "consumer": FED, "copier": COPY_ONCE, "worker": QUEUE}
    applications = [(client, role) for role in roles for client in clients]

    def run(seed: int) -> str:
        """Returns what is wrong."""
        turn, position = divmod(seed, len(applications))
        (client, role), out = applications[position], folder / str(seed)
        protocol = "consumer" if turn % 2 and client != "franz-go" else "classic"
        protocol = "share" if role == "worker" else protocol
        report = chaos(binary, out, [*seeded(seed), *roles[role]], [*clients[client], role, protocol])
        counts, faults = report["counts"], sum(report["faults"].values())
        has_worked = counts["acknowledged" if role == "producer" else "commits"] > 0 and faults > 0
        # A worker repeats its output only after a redelivery.
        is_blamed = role == "worker" and "resent" in report["kinds"]
        if not report["passed"] or not has_worked or is_blamed:
            return f"{report['text']}\nIts files are in {shutil.copytree(out, TOOLS / 'failed' / str(seed))}."
        held(f"seed {seed}: {client} {role} ({protocol}), {faults} faults, warnings: {report['kinds'] or 'none'}")
        return ""

    first, runs = int(os.environ.get("FIRST_SEED", 0)), int(os.environ.get("RUNS", 2 * len(applications)))
    with ThreadPoolExecutor(SIDE_BY_SIDE) as pool:
        wrong = list(filter(None, pool.map(run, range(first, first + runs))))
    assert not wrong, "\n\n".join(wrong)


def recipes(_: str, folder: Path) -> None:
    for name in "go.mod", "go.sum":
        shutil.copy(HERE / "go" / name, folder)
    launcher = ["org.junit.platform.console.ConsoleLauncher", "execute", "--select-class", "OrdersTest"]
    runners = {
        "pytest": ("test_orders.py", ["env", f"PYTHONPATH={ROOT}/node/package/python", sys.executable, "-m", "pytest",
                                      "-q", "-p", "no:cacheprovider", "-p", "seedlog.plugin", str(folder)]),
        "JUnit": ("OrdersTest.java", java(f"{CLASS_PATH}:{folder}", *launcher)),
        "Go": ("orders_test.go",
               ["env", "CGO_ENABLED=0", "go", "-C", str(folder), "test", "-v", "-count=1", "-gcflags=all=-N -l"]),
    }
    fault = "on produce 1 lose-response"
    # Each fault, the exit code that it must cause, and words of the output.
    cases = [
        (fault, 0, "1 passed| 1 tests successful|--- PASS"),
        ("on produce 1 lose-respones", 1, "did you mean `lose-response`"),
        ("evict nobody", 1, "group nobody has 0 members"),
        ("on produce 1000 lose-response", 1, "has not struck"),
    ]
    for runner, (name, command) in runners.items():
        for line, code, words in cases:
            (folder / name).write_text(recipe(name, {fault: line}, PAGE))
            if runner == "JUnit":
                output(["javac", "-proc:none", "-cp", CLASS_PATH, "-d", str(folder), str(folder / name)])
            done = attempt(command, limit=300)
            assert done.returncode == code and re.search(words, done.stdout + done.stderr), f"{line}: {done}"
        held(f"the recipe for {runner} passes, and fails on a refused fault and on a failed verdict")
    (folder / "test_orders.py").write_text(FORKING_TEST)
    assert "1 passed" in output(runners["pytest"][1])
    held("the fixture for pytest ends its cluster although a forked child lives")


def starts(binary: str, _: Path) -> None:
    def seconds_to_start() -> float:
        began = time.monotonic()
        with subprocess.Popen([binary, "chaos"], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                              stderr=subprocess.DEVNULL) as cluster:
            assert cluster.stdout and json.loads(cluster.stdout.readline())["bootstrap"].count(",") == 2
            seconds = time.monotonic() - began
        assert cluster.returncode == 0
        return seconds

    times = sorted(seconds_to_start() for _ in range(15))
    held(f"a cluster is ready after {statistics.median(times):.3f} s ({times[0]:.3f} to {times[-1]:.3f} s)")


if __name__ == "__main__":
    run_parts({it.__name__: it for it in (starts, recipes, faulty, unusual, correct, wrong, twins)}, {})
