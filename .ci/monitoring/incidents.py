"""Brings about each incident, and finds it in `cluster health`, in an alert that fires and in the log.

incidents.py SEEDLOG PROMETHEUS SCRATCH_DIRECTORY
"""

import errno
import json
import re
import signal
import subprocess
import sys
from pathlib import Path
from subprocess import DEVNULL, PIPE
from typing import Any

from harness.cluster import Cluster
from harness.process import free_port, get, held, wait_until
from prometheus import RULES, Prometheus, dashboard_queries

SEEDLOG, PROMETHEUS, ROOT = sys.argv[1], sys.argv[2], Path(sys.argv[3])
FLAGS = (
    "--shards 2 --journal-initial-bytes 1MiB --journal-max-bytes 1MiB "
    "--log-format json --lag-warning-seconds 2 --config offsets.topic.num.partitions=2 "
    "--config log.scrubber.backoff.ms=500 --config group.initial.rebalance.delay.ms=0"
).split()
# These alerts look back for minutes, so they outlast their cause.
SLOW = ("SeedlogRequestErrors", "SeedlogSlowSyncs", "SeedlogDeadLetters", "SeedlogQueueRecordsDiscarded")


class Node:
    """A broker whose folder is a file system of 64 MiB. Its log lies outside."""

    def __init__(self, cluster: Cluster, node: int) -> None:
        self.id, self.broker, self.peer, port = node, cluster.brokers[node], cluster.peers[node], free_port()
        self.disk, self.metrics = self.broker.folder, f"127.0.0.1:{port}"
        self.broker.log, self.broker.out = ROOT / f"log-{node}", ROOT / f"out-{node}"
        tls = f"tls&cert={ROOT}/broker.pem&key={ROOT}/broker.pem"
        self.broker.options += [f"--metrics-port={port}", f"--listener=secure://127.0.0.1:0?{tls}"]
        self.broker.options.append("--listener=registry://127.0.0.1:0?registry")
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=64m", "tmpfs", self.disk], check=True)

    def events(self, event: str, **fields: object) -> list[Any]:
        """Every complete line must be a JSON object."""
        lines = map(json.loads, self.broker.log.read_text().split("\n")[:-1])
        return [it for it in lines if {"event": event, **fields}.items() <= it.items()]


CLUSTER = Cluster(SEEDLOG, ROOT, FLAGS, is_bare=True)
ONE, TWO, THREE = NODES = [Node(CLUSTER, it) for it in CLUSTER.brokers]


def attempt(line: str) -> subprocess.CompletedProcess[str]:
    return ONE.broker.attempt(*line.split(), limit=120)


def seedlog(line: str, records: str = "") -> str:
    return ONE.broker.seedlog(*line.split(), text=records, limit=120)


def logged(nodes: list[Node], event: str, **fields: object) -> Any:
    """Waits until one of these nodes has logged such a line."""
    return wait_until(f"{event} {fields} in a log", lambda: [it for n in nodes for it in n.events(event, **fields)])[-1]


def health(kind: str, words: str, flags: str = "", code: int = 1) -> None:
    """Waits until `cluster health` has a problem of this kind, with these words, and ends with this code."""

    def is_found() -> bool:
        done = attempt(f"cluster health -o json {flags}")
        problems = json.loads(done.stdout)["problems"] if done.stdout else []
        return done.returncode == code and any(it["kind"] == kind and words in json.dumps(it) for it in problems)

    wait_until(f"{kind} with '{words}' in `cluster health {flags}`", is_found)


def becomes_healthy(prometheus: Prometheus) -> None:
    assert seedlog("cluster health --wait 90s --strict --max-lag 0") == "healthy\n"
    wait_until("scrapes of all brokers", lambda: prometheus.values("sum(up)") == [3])
    wait_until("the end of all alerts", lambda: all(it["labels"]["alertname"] in SLOW for it in prometheus.alerts()))


def a_node_that_waits() -> None:
    ONE.broker.start()
    for other in (TWO, THREE):
        health("not-ready", f"broker {other.id} at {other.peer}", f"--metrics {ONE.metrics}")
    refused = attempt("cluster status")
    assert refused.returncode == 3 and "cluster health --metrics" in refused.stderr, refused
    TWO.broker.start()
    THREE.broker.start()
    held("a node that waits for its peers")


def traffic(prometheus: Prometheus) -> None:
    seedlog("cluster health --wait 90s")
    seedlog("topic create clicks -p 3 -r 3")
    assert attempt("topic create clicks").returncode == 1
    becomes_healthy(prometheus)
    seedlog("produce clicks", "click\n" * 2_000)
    assert seedlog("consume clicks -g readers --accept-loss --until-end").count("\n") == 2_000
    query = 'sum(seedlog_topic_records_out_total{topic="clicks"})'
    wait_until("the consumed records in the metrics", lambda: sum(prometheus.values(query)) >= 2_000)
    assert logged([ONE], "admin_request", api="CreateTopics", result="ok")["client_id"] == "seedlog-cli"
    logged(NODES, "rebalance", group="readers", cause="joined")
    becomes_healthy(prometheus)
    held("a healthy cluster raises no alert")


def a_lagging_group(prometheus: Prometheus) -> None:
    seedlog("produce clicks", "click\n" * 30_000)
    health("group-lag", "readers (", code=0)
    health("group-lag", "readers (", "--max-lag 100")
    prometheus.wait_for_alert("SeedlogGroupLagging", group="readers")
    logged(NODES, "group_lagging", group="readers", level="WARN")
    seedlog("consume clicks -g readers --accept-loss --until-end")
    logged(NODES, "group_caught_up", group="readers")
    becomes_healthy(prometheus)
    held("a lagging group")


def a_damaged_segment(prometheus: Prometheus) -> None:
    """The topic has one replica. With more, the cluster would repair it before any alert."""
    seedlog("topic create single -p 1 -r 1 -c internal.segment.bytes=100000")
    seedlog("cluster reassign single --replicas 2 --wait")

    def segments() -> list[Path]:
        seedlog("produce single", ("x" * 30_000 + "\n") * 8)
        found = sorted(TWO.disk.glob("data/topics/single-0.*/*.log"))
        return found if len(found) > 2 else []

    with open(wait_until("closed segments", segments)[0], "r+b") as segment:
        segment.seek(1_000)
        segment.write(b"damage")
    health("damaged", "single/0")
    health("damaged", "(1)", f"--metrics {TWO.metrics}")
    prometheus.wait_for_alert("SeedlogDamagedReplica", instance=TWO.metrics)
    assert "single-0" in logged([TWO], "faulty_range", level="ERROR")["file"]
    seedlog("topic rm single")
    becomes_healthy(prometheus)
    held("a damaged segment")


def a_full_disk(prometheus: Prometheus) -> None:
    seedlog("topic create bulk -p 4 -r 3")
    ballast = THREE.disk / "ballast"
    try:
        ballast.write_bytes(bytes(64 << 20))
    except OSError as error:
        assert error.errno == errno.ENOSPC
    warning = "the disk of broker 3 is full"
    wait_until("a warning of `cluster status`", lambda: warning in attempt("cluster status").stderr)
    keyed = "".join(f"{key}:{'x' * 5_000}\n" for key in range(40))

    def has_failed_to_write() -> bool:
        seedlog("produce bulk -K :", keyed)
        return bool(THREE.events("disk_full", level="ERROR"))

    wait_until("disk_full in the log", has_failed_to_write)
    health("disk-full", "broker 3")
    health("disk-full", "this node", f"--metrics {THREE.metrics}")
    for alert in ("SeedlogDiskFull", "SeedlogDiskAlmostFull"):
        prometheus.wait_for_alert(alert, instance=THREE.metrics)
    ballast.unlink()
    becomes_healthy(prometheus)
    held("a full disk")


def a_broker_down(prometheus: Prometheus) -> None:
    seedlog("topic create lonely -p 1 -r 1")
    seedlog("cluster reassign lonely --replicas 3 --wait")
    seedlog("produce lonely", "click\n")
    seedlog("consume lonely -g loners --accept-loss --until-end")
    THREE.broker.stop(signal.SIGKILL)
    health("broker-down", "broker 3")
    health("offline", "lonely/0")
    prometheus.wait_for_alert("SeedlogBrokerDown", instance=THREE.metrics)
    prometheus.wait_for_alert("SeedlogBrokerFenced", broker="3")
    prometheus.wait_for_alert("SeedlogOfflinePartitions")
    prometheus.wait_for_alert("SeedlogUnderReplicated")
    prometheus.wait_for_alert("SeedlogGroupLagUnknown")
    for survivor in (ONE, TWO):
        logged([survivor], "broker_fenced", node=3, level="WARN")
        logged([survivor], "partition_offline", partitions=["lonely/0"])
    held("a broker down")


def no_quorum(prometheus: Prometheus) -> None:
    TWO.broker.stop(signal.SIGKILL)
    missing = f"does not hear node 2 ({TWO.peer}), node 3 ({THREE.peer})"
    health("no-controller", missing)
    health("no-controller", missing, f"--metrics {ONE.metrics}")
    prometheus.wait_for_alert("SeedlogNoController", instance=ONE.metrics)
    assert prometheus.values("seedlog_cluster_under_min_isr_partitions") == []
    lines = ("topic describe clicks", "consume clicks --until-end", "produce lonely", "group ls", "cluster members")
    commands = [[SEEDLOG, *line.split(), "-b", ONE.broker.addr] for line in lines]
    (ROOT / "record").write_text("click\n")
    with open(ROOT / "record") as record:
        running = [subprocess.Popen(it, stdin=record, stdout=DEVNULL, stderr=PIPE, text=True) for it in commands]
    for line, process in zip(lines, running, strict=True):
        errors = process.communicate(timeout=120)[1].splitlines()
        assert missing in errors[0] and missing in errors[-1] and "seedlog dev" not in errors[-1], (line, errors)
    wait_until("a warning that repeats", lambda: len(ONE.events("no_controller", level="WARN", missing=[2, 3])) > 1)
    held("no quorum")


def the_return(prometheus: Prometheus) -> None:
    for node in (TWO, THREE):
        node.broker.start()
        logged([node], "starting", last_run="killed")
        logged([ONE], "broker_unfenced", node=node.id, restarted=True)
    health("one-replica", "lonely", code=0)
    seedlog("cluster reassign lonely --replication-factor 3 --wait")
    becomes_healthy(prometheus)
    assert any("it was elected after controller" in it["message"] for it in ONE.events("controller_elected"))
    held("the return of both brokers")


def dashboard_rules_and_manual(prometheus: Prometheus) -> None:
    queries = dashboard_queries()
    empty = [it for it in queries if not prometheus.has_returned_data(it)]
    assert len(queries) > 30 and not empty, empty
    held(f"{len(queries)} queries of the dashboard return data")
    rules = [rule for group in prometheus.api("rules")["groups"] for rule in group["rules"]]
    assert rules and all(it["health"] == "ok" for it in rules), rules
    scraped = set(prometheus.api("label/__name__/values"))
    assert not (unknown := set(re.findall(r"seedlog_\w+", RULES)) - scraped), unknown
    manual = Path("docs/monitoring.md").read_text()
    assert not (silent := [it["name"] for it in rules if f"\n### {it['name']}\n" not in manual]), silent
    pages = "".join(get(f"http://{it.metrics}/metrics") for it in NODES)
    families = set(re.findall(r"(?m)^# TYPE (?:seedlog_)?(\w+)", pages))
    assert not (absent := [it for it in families if not re.search(f"`{it}(_total)?`", manual)]), absent
    held(f"{len(rules) // 2} rules use scraped metrics, and the manual has them and {len(families)} metrics")


def make_certificate(days: int) -> None:
    """Replaces the certificate and its key in one step."""
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=broker".split()
    files = ["-keyout", str(ROOT / "new.pem"), "-out", str(ROOT / "new.pem")]
    subprocess.run([*request, "-days", str(days), *files], check=True, capture_output=True)
    (ROOT / "new.pem").replace(ROOT / "broker.pem")


def a_certificate_that_expires(prometheus: Prometheus) -> None:
    assert not prometheus.alerts(alertname="SeedlogCertificateExpiring")
    make_certificate(days=13)
    prometheus.wait_for_alert("SeedlogCertificateExpiring", listener="secure")
    make_certificate(days=90)
    becomes_healthy(prometheus)
    held("a certificate that expires raises an alert until it is replaced")


def a_discarded_job(prometheus: Prometheus) -> None:
    seedlog("produce jobs", "job\n")
    seedlog("group config printers share.delivery.count.limit=1")
    attempt("consume jobs --queue printers -n 1 --exec false")
    prometheus.wait_for_alert("SeedlogDeadLetters")
    seedlog("group config mailers share.delivery.count.limit=1 errors.deadletterqueue.topic.name=")
    attempt("consume jobs --queue mailers -n 1 --exec false")
    logged(NODES, "queue_records_discarded", group="mailers", topic="jobs", records=1, cause="delivery_limit")
    prometheus.wait_for_alert("SeedlogQueueRecordsDiscarded")
    held("a job that is given up, with and without a dead letter")


def no_targets() -> None:
    (ROOT / "empty").mkdir()
    Prometheus(PROMETHEUS, ROOT / "empty", []).wait_for_alert("SeedlogNoBrokers")
    held("an alert fires if no node is discovered")


def main() -> None:
    make_certificate(days=90)
    prometheus = Prometheus(PROMETHEUS, ROOT, [it.metrics for it in NODES])
    try:
        a_node_that_waits()
        for step in (traffic, a_lagging_group, a_damaged_segment, a_full_disk, a_broker_down, no_quorum, the_return):
            step(prometheus)
        a_certificate_that_expires(prometheus)
        a_discarded_job(prometheus)
        dashboard_rules_and_manual(prometheus)
        no_targets()
    except BaseException:
        print(attempt("cluster health"), *prometheus.alerts(), sep="\n", flush=True)
        print(*(it.broker.log_end() for it in NODES), sep="\n")
        raise


if __name__ == "__main__":
    main()
