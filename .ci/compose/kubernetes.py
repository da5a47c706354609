"""Validates the Kubernetes manifests, and takes their pods through what docs/deploy/kubernetes.md describes."""
import json
import re
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import containers
from broker import wait_until
from confluent_kafka import Producer
from containers import ROOT, held, log_of, output_of, sh
from kubelet import DOMAIN, MANIFEST, OBJECTS, PORTS, SERVICE, SET, Pod, add_pod, update_dns, wait_ready

PARTITIONS = 6


def is_valid(manifest: str) -> bool:
    path = Path(ROOT, "manifest.yaml")
    path.write_text(manifest)
    validator = Path(sys.executable).with_name("kubernetes-validate")
    done = subprocess.run([validator, "--strict", path], capture_output=True, text=True)
    Path(ROOT, "validate.log").write_text(done.stdout + done.stderr)
    # An object of an unknown kind only causes a warning.
    return done.returncode == 0 and done.stdout.count("passed for resource") == len(OBJECTS)


def validate() -> None:
    text = MANIFEST.read_text()
    assert not is_valid(text.replace("readinessProbe", "readynessProbe")), "a misspelt field passes"
    assert is_valid(text)
    labels = SET["spec"]["template"]["metadata"]["labels"]
    selectors = [it["spec"]["selector"]["matchLabels"] for it in (SET, OBJECTS["PodDisruptionBudget"])]
    assert all(it == labels for it in [SERVICE["spec"]["selector"], *selectors])
    # A headless Service maps no ports.
    assert all(PORTS[it["targetPort"]] == it["port"] for it in SERVICE["spec"]["ports"])
    held(f"kubernetes-validate --strict, selectors and ports of {len(OBJECTS)} objects")


class Load:
    """An idempotent producer that bootstraps from the Service, and writes numbers to all partitions without a pause."""

    def __init__(self) -> None:
        bootstrap = f"{DOMAIN}:{PORTS['kafka']}"
        self.producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "log_level": 0})
        self.acknowledged: list[tuple[int, int | None, str]] = []
        self.errors: list[Any] = []
        self.sent, self.stops = 0, threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self) -> None:
        while not self.stops.wait(0.01):
            self.producer.produce("t", str(self.sent), partition=self.sent % PARTITIONS, on_delivery=self.delivered)
            self.sent += 1
            self.producer.poll(0)

    def delivered(self, error: Any, record: Any) -> None:
        if error:
            self.errors.append(error)
        else:
            self.acknowledged.append((record.partition(), record.offset(), record.value().decode()))

    def wait_for_writes(self) -> None:
        """Waits until every partition has acknowledged a record that is sent from now on."""
        first, seen = self.sent, len(self.acknowledged)
        wait_until(
            "writes to every partition",
            lambda: len({it[0] for it in self.acknowledged[seen:] if int(it[2]) > first}) == PARTITIONS,
        )

    def verify(self, pod: Pod) -> None:
        self.stops.set()
        self.thread.join()
        assert self.producer.flush(60) == 0 and not self.errors, self.errors
        lines = output_of(pod.name, "seedlog consume t --until-end -o json").splitlines()
        stored = sorted((it["partition"], it["offset"], it["value"]) for it in map(json.loads, lines))
        assert len(stored) == len(self.acknowledged) == self.sent
        # librdkafka knows no offset for a batch that failed with a retriable error and that a later success confirms.
        assert {it for it in self.acknowledged if it[1] is not None} <= set(stored)
        assert [int(it[2]) for it in stored] == sorted(range(self.sent), key=lambda it: it % PARTITIONS)
        held(f"all {self.sent} records were acknowledged, and are stored once and in order")


def partitions_with(pod: Pod, field: str, asked: Pod) -> int:
    """How many partitions list the pod's node as one of their `replicas`, or in their `isr`."""
    lists = re.findall(rf"{field}=([\d,]+)", output_of(asked.name, "seedlog topic describe t"))
    assert len(lists) == PARTITIONS
    return sum(str(pod.ordinal) in it.split(",") for it in lists)


def bootstrap(pods: list[Pod]) -> None:
    sh("mkdir -p secrets/seedlog-cluster-key; cd $_; head -c 32 /dev/urandom | base64 > cluster.key")
    last = SET["spec"]["replicas"] - 1
    for ordinal in range(last):
        add_pod(pods, Pod(ordinal))
    wait_until("their logs", lambda: all(f"broker {last} at" in log_of(it.name) for it in pods))
    assert not any(it.is_ready() for it in pods)
    held("pods that wait for the last voter are alive and unready")
    add_pod(pods, Pod(last))
    wait_ready(pods)
    output_of(pods[0].name, f"seedlog topic create t --partitions {PARTITIONS} --replication-factor 3")
    assert "sync latency  median" in output_of(pods[0].name, "seedlog doctor /data")
    held("all become ready, and `doctor` runs in one")


def replace(pod: Pod, pods: list[Pod], load: Load, loses_claim: bool = False) -> None:
    """Replaces a pod as an update does, with nothing but its readiness probe to wait for."""
    pod.delete()
    load.wait_for_writes()
    if loses_claim:
        pod.delete_claim()
    pod.start()
    assert not pod.is_ready(), "it is ready while its peers still resolve its old address"
    update_dns(pods)
    wait_ready([pod])
    assert partitions_with(pod, "isr", pod) == partitions_with(pod, "replicas", pod) > 0


def lose_quorum(pods: list[Pod]) -> None:
    survivor, *others = pods
    for pod in others:
        pod.process.kill()
        pod.process.wait()
    wait_until("an unready survivor", lambda: not survivor.is_ready())
    for pod in others:
        pod.start()
    update_dns(pods)
    wait_ready(pods)
    held("without a quorum the survivor is alive and unready, and all return on new addresses")


def scale(pods: list[Pod], load: Load) -> None:
    first, extra = pods[0], Pod(len(pods))
    add_pod(pods, extra)
    wait_ready(pods)
    assert re.search(rf"(?m)^\D*{extra.ordinal}\b.*observer", output_of(first.name, "seedlog cluster members"))
    output_of(first.name, "seedlog cluster rebalance")
    wait_until("replicas on the new pod", lambda: partitions_with(extra, "isr", first) > 0)
    load.wait_for_writes()
    held("a further pod joins as an observer, and gets replicas from `rebalance`")

    output_of(first.name, f"seedlog cluster decommission {extra.ordinal}")
    extra.process.wait(60)
    wait_until("no replicas on it", lambda: partitions_with(extra, "replicas", first) == 0)
    # The kubelet restarts the container until the operator scales down.
    logged = len(log_of(extra.name))
    extra.start_container()
    extra.process.wait(60)
    assert "was decommissioned" in log_of(extra.name)[logged:]
    pods.pop()
    update_dns(pods)
    wait_ready(pods)
    load.wait_for_writes()
    extra.delete_claim()
    add_pod(pods, extra)
    wait_ready(pods)
    held("after `decommission` it ends on its old volume and says why, and joins again on a new one")


def main() -> None:
    validate()
    pods: list[Pod] = []
    bootstrap(pods)
    load = Load()
    load.wait_for_writes()
    for pod in reversed(pods):
        replace(pod, pods, load)
    held("a rolling restart under load: each pod is in every ISR once it is ready")
    replace(pods[1], pods, load, loses_claim=True)
    held("a pod on a new volume is ready once it has copied its partitions")
    lose_quorum(pods)
    scale(pods, load)
    load.verify(pods[0])


containers.run_with_network(main)
