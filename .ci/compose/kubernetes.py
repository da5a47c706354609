"""Validates the Kubernetes manifests, and takes their pods through what docs/deployment.md describes."""
import json
import re
import sys
from pathlib import Path

import containers
from containers import ROOT, log_of
from harness.clients import Writer
from harness.process import attempt, held, repeating, wait_until
from kubelet import DOMAIN, MANIFEST, OBJECTS, PORTS, SERVICE, SET, Pod, add_pod, update_dns, wait_ready

PARTITIONS = 6


def is_valid(manifest: str) -> bool:
    path = Path(ROOT, "manifest.yaml")
    path.write_text(manifest)
    validator = Path(sys.executable).with_name("kubernetes-validate")
    done = attempt([str(validator), "--strict", str(path)])
    Path(ROOT, "validate.log").write_text(done.stdout + done.stderr)
    # An object of an unknown kind only causes a warning.
    return done.returncode == 0 and done.stdout.count("passed for resource") == len(OBJECTS)


def validate() -> None:
    text = MANIFEST.read_text()
    assert not is_valid(text.replace("readinessProbe", "readynessProbe")), "a misspelt field passes"
    assert is_valid(text)
    labels = SET["spec"]["template"]["metadata"]["labels"]
    selectors = [it["spec"]["selector"]["matchLabels"] for it in (SET, OBJECTS["PodDisruptionBudget"])]
    selectors.append(OBJECTS["NetworkPolicy"]["spec"]["podSelector"]["matchLabels"])
    assert all(it == labels for it in [SERVICE["spec"]["selector"], *selectors])
    rules = OBJECTS["NetworkPolicy"]["spec"]["ingress"]
    assert {port["port"]: "from" in it for it in rules for port in it["ports"]} == {it: it != "kafka" for it in PORTS}
    # A headless Service maps no ports.
    assert all(PORTS[it["targetPort"]] == it["port"] for it in SERVICE["spec"]["ports"])
    held(f"kubernetes-validate --strict, selectors and ports of {len(OBJECTS)} objects")


class Load(Writer):
    """Bootstraps from the Service, and writes numbers to all partitions."""

    def __init__(self) -> None:
        keys = Path(ROOT, "seedlog-keys")
        super().__init__(
            f"{DOMAIN}:{PORTS['kafka']}", "t", security_protocol="SASL_SSL", ssl_ca_location=str(keys / "broker.pem"),
            sasl_mechanism="SCRAM-SHA-512", sasl_username="admin",
            sasl_password=(keys / "admin.password").read_text().strip(),
        )

    def step(self) -> None:
        self.send(value=str(self.sent), partition=self.sent % PARTITIONS)

    def records(self, first: int = 0) -> list[tuple[int | None, int | None, str]]:
        return [(it.partition(), it.offset(), (it.value() or b"").decode()) for it in self.acknowledged[first:]]

    def wait_for_writes(self) -> None:
        """Waits until every partition has acknowledged a record that is sent from now on."""
        first, seen = self.sent, len(self.acknowledged)
        wait_until(
            "writes to every partition",
            lambda: len({it[0] for it in self.records(seen) if int(it[2]) > first}) == PARTITIONS,
        )

    def verify(self, pod: Pod) -> None:
        self.flush(60)
        lines = pod.output_of("seedlog consume t --until-end -o json").splitlines()
        stored = sorted((it["partition"], it["offset"], it["value"]) for it in map(json.loads, lines))
        assert len(stored) == len(self.acknowledged) == self.sent
        # librdkafka knows no offset for a batch that failed with a retriable error and that a later success confirms.
        assert {it for it in self.records() if it[1] is not None} <= set(stored)
        assert [int(it[2]) for it in stored] == sorted(range(self.sent), key=lambda it: it % PARTITIONS)
        held(f"all {self.sent} records were acknowledged, and are stored once and in order")


def partitions_with(pod: Pod, field: str, asked: Pod) -> int:
    """How many partitions list the pod's node as one of their `replicas`, or in their `isr`."""
    lists = re.findall(rf"{field}=([\d,]+)", asked.output_of("seedlog topic describe t"))
    assert len(lists) == PARTITIONS
    return sum(str(pod.ordinal) in it.split(",") for it in lists)


def bootstrap(pods: list[Pod]) -> None:
    containers.make_keys("/keys", [DOMAIN, f"*.{DOMAIN}"])
    last = SET["spec"]["replicas"] - 1
    for ordinal in range(last):
        add_pod(pods, Pod(ordinal))
    wait_until("their logs", lambda: all(f"broker {last} at" in log_of(it.name) for it in pods))
    assert not any(it.is_ready() for it in pods)
    held("pods that wait for the last voter are alive and unready")
    add_pod(pods, Pod(last))
    wait_ready(pods)
    pods[0].output_of(f"seedlog topic create t --partitions {PARTITIONS} --replication-factor 3")
    assert "sync latency  median" in pods[0].output_of("seedlog doctor /data")
    held("all become ready, and `doctor` runs in one")
    containers.assert_needs_login(f"{DOMAIN}:{PORTS['kafka']}")
    assert "enforce" in pods[0].output_of("seedlog acl mode")
    metrics = containers.get(f"http://{pods[0].address}:{PORTS['metrics']}/metrics") or ""
    assert "seedlog_build_info" in metrics and 'topic="' not in metrics
    held("a client needs TLS and a login, and the metrics name no topic")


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
    assert re.search(rf"(?m)^\D*{extra.ordinal}\b.*observer", first.output_of("seedlog cluster members"))
    first.output_of("seedlog cluster rebalance")
    wait_until("replicas on the new pod", lambda: partitions_with(extra, "isr", first) > 0)
    load.wait_for_writes()
    held("a further pod joins as an observer, and gets replicas from `rebalance`")

    first.output_of(f"seedlog cluster decommission {extra.ordinal}")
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
    with repeating(load.step, 100):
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
