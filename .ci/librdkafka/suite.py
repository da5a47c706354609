"""Runs cases of librdkafka's suite and holds them against passes.txt: suite.py BROKER [--all | CASE...]

A plain number is a case in its quick form, the one in which Apache Kafka was measured. That form
leaves out most of what the cases about groups do, in some of them everything. So there are more:
0102:full is the whole case, 0102:848 the whole case with group.protocol=consumer, and
0081:DeleteRecords the parts of a case that have this word in their name.
"""
import argparse
import collections
import concurrent.futures
import os
import re
import signal
import subprocess
import sys
import tempfile
import time

from broker import Broker, bound
from replicated import REPLICATED, Cluster
from secured import SecuredBroker, SecuredCluster, is_secured

HERE = os.path.dirname(os.path.abspath(__file__))
SOURCES = os.path.join(HERE, "build", "librdkafka")
LOGS = os.path.join(HERE, "build", "logs")
# The settings with which Apache Kafka 4.3 was measured.
SETTINGS = {"num.partitions": 4, "auto.create.topics.enable": "true", "group.initial.rebalance.delay.ms": 0}
# These expect consumers that start together to be in one first generation, which without a delay is a race.
WITH_KAFKAS_DELAY = {"0089", "0102", "0113", "0118"}
# 0059 seeks ten times within 10 s, and with its queue of one record the client sleeps for fetch.queue.backoff.ms, a
# second, before nearly every fetch: it passes only where one sleep is skipped.
CLIENT_SETTINGS = {"0059": "fetch.queue.backoff.ms=10\n"}
# These have one time limit for some twenty parts, which mostly sleep.
CLIENT_SETTINGS |= dict.fromkeys(["0170", "0173"], "test.timeout.multiplier=3\n")
# 0115 expects produce() to return before the broker refuses the Metadata request that this very call has caused.
LATENCY_MS = {"0115": 200}
KAFKA_FAILS = {"0052", "0077", "0103", "0109", "0115", "0119", "0129"}
CASES_WITH_A_BROKER = 81
LIMIT = 1200

Result = collections.namedtuple("Result", "case fault seconds")


def listed(name):
    """{case: the other words of its line}"""
    with open(os.path.join(HERE, name)) as file:
        lines = [line.split() for line in file if line.strip() and not line.startswith("#")]
    return {words[0]: words[1:] for words in lines}


def quick(cases):
    return {case for case in cases if ":" not in case}


def fault_of(case, code, output):
    """Why a run is no pass, or None. A case that only skipped itself ends with 0 too, and is no pass."""
    output = re.sub(r"\x1b\[[0-9;]*m", "", output)
    number, _, form = case.partition(":")
    if form not in ("", "full", "848") and code == 0 and not re.search(rf"{form}.*: PASS", output):
        return f"no part is named {form}"
    states = dict(re.findall(rf"^\| ({number}\w+) +\| +(\w+) \|", output, re.MULTILINE))
    if code == 0 and "PASSED" in states.values() and set(states.values()) <= {"PASSED", "SKIPPED"}:
        return None
    said = re.search(r"^### Test \"(.*?)\" failed at (.*?) at .*###\n(.*)", output, re.MULTILINE)
    return " ".join(said.groups())[:400] if said else f"ended with {code}, states {states}"


def rejects_doctored_runs():
    good = "| 0001_multiobj    |     PASSED |   1.0s |\n"
    assert fault_of("0001", 0, good) is None
    doctored = [("0001", 1, good), ("0001", 0, ""), ("0001", 0, good.replace("PASSED", "SKIPPED")),
                ("0002", 0, good), ("0001:NoSuchPart", 0, good), ("0001", 0, good + "| 0001_other | FAILED | 1.0s |\n")]
    assert all(fault_of(*run) for run in doctored)
    print(f"   the judge rejects {len(doctored)} doctored runs", flush=True)


def command(case):
    """(arguments, environment) of the test runner."""
    number, _, form = case.partition(":")
    environment = {"PATH": os.environ["PATH"], "TESTS": number, "TEST_KAFKA_VERSION": "4.3.0",
                   "LD_LIBRARY_PATH": f"{SOURCES}/src:{SOURCES}/src-cpp"}
    if number in LATENCY_MS:
        environment["TEST_SOCKEM"] = f"delay={LATENCY_MS[number]}"
    if form == "848":
        environment["TEST_CONSUMER_GROUP_PROTOCOL"] = "consumer"
    elif form not in ("", "full"):
        environment["SUBTESTS"] = form
    # Left out is what needs no broker (-L) or an emulated socket (-E).
    argv = ["prlimit", "--core=0", f"{SOURCES}/tests/test-runner", "-p1", "-L", "-E"]
    return argv + ([] if form else ["-Q"]), environment


def run_case(binary, case):
    began = time.monotonic()
    log = os.path.join(LOGS, f"{case}.log")
    with tempfile.TemporaryDirectory(prefix="seedlog-librdkafka-") as folder:
        settings = SETTINGS | ({"group.initial.rebalance.delay.ms": 3000} if case[:4] in WITH_KAFKAS_DELAY else {})
        options = [word for pair in settings.items() for word in ("--config", "%s=%s" % pair)]
        client_settings = CLIENT_SETTINGS.get(case[:4], "")
        argv, environment = command(case)
        if is_secured(case):
            broker = (SecuredCluster(binary, os.path.join(folder, "broker"), options) if case[:4] in REPLICATED
                      else SecuredBroker(binary, os.path.join(folder, "broker"), options, case))
            client_settings += broker.client_settings
            environment |= {"KAFKA_PATH": HERE, "SEEDLOG": binary}
        elif case[:4] in REPLICATED:
            broker = Cluster(binary, os.path.join(folder, "broker"), options)
        else:
            broker = Broker(binary, os.path.join(folder, "broker"), options=options)
        with open(os.path.join(folder, "test.conf"), "w") as conf:
            conf.write(f"bootstrap.servers={broker.addr}\n" + client_settings)
        with open(log, "w") as out:
            try:
                code = subprocess.run(bound(argv), cwd=folder, env=environment, stdin=subprocess.DEVNULL,
                                      stdout=out, stderr=out, timeout=LIMIT).returncode
            except subprocess.TimeoutExpired:
                code = f"a kill after {LIMIT} s"
        with open(log, errors="replace") as out:
            fault = fault_of(case, code, out.read())
        try:
            broker.stop(signal.SIGTERM)
        except AssertionError as reason:
            with open(broker.path("err")) as err:
                fault = f"{reason}: {err.read()[-1000:]}"
    result = Result(case, fault, time.monotonic() - began)
    verdict = f"FAILED: {fault} ({log})" if fault else "passed"
    print(f"   {case}: {result.seconds:.0f} s | {verdict}\n", end="", flush=True)
    return result


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("cases", nargs="*")
    parser.add_argument("--all", action="store_true")
    parser.add_argument("-j", type=int, default=8, help="cases at once")
    arguments = parser.parse_intermixed_args()
    # The cases run in threads, which an exception would wait for; the kernel ends the children.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    os.makedirs(LOGS, exist_ok=True)
    rejects_doctored_runs()

    passes, failing = listed("passes.txt"), listed("failing.txt")
    assert not set(passes) & set(failing), "a case is in both lists"
    assert len(quick({*passes, *failing})) == CASES_WITH_A_BROKER, "a case is in no list"
    in_ci = [case for case, words in passes.items() if words[1] == "ci"]
    cases = arguments.cases or ([*passes, *failing] if arguments.all else in_ci)
    # The longest go first, so that none is left to run alone at the end.
    cases.sort(key=lambda case: -int(passes.get(case, [30])[0]))
    with concurrent.futures.ThreadPoolExecutor(arguments.j) as pool:
        passed = {result.case for result in pool.map(lambda case: run_case(arguments.binary, case), cases)
                  if not result.fault}

    if gained := sorted(passed & set(failing)):
        print(f"   these pass now and belong in passes.txt: {' '.join(gained)}")
    if lost := sorted(set(arguments.cases or set(cases) & set(passes)) - passed):
        sys.exit(f"   these must pass and did not: {' '.join(lost)}")
    print(f"   librdkafka: {len(passed)} of {len(cases)} runs passed, "
          f"among them {len(quick(passed) - KAFKA_FAILS)} of the 74 cases that Apache Kafka passes | held")


if __name__ == "__main__":
    main()
