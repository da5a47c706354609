"""Stands in for the kubelet, the StatefulSet controller and DNS. All that it runs comes from the manifest."""
import itertools
import json
import re
import signal
import subprocess
from pathlib import Path
from typing import Any

import containers
import yaml
from containers import IMAGE, sh
from harness.process import wait_until

MANIFEST = Path("docs/deploy/kubernetes/seedlog.yaml")
OBJECTS = {it["kind"]: it for it in yaml.safe_load_all(MANIFEST.read_text())}
SERVICE, SET = OBJECTS["Service"], OBJECTS["StatefulSet"]
POD = SET["spec"]["template"]["spec"]
(CONTAINER,) = POD["containers"]
PORTS = {it["name"]: it["containerPort"] for it in CONTAINER["ports"]}
NAMESPACE = "shop"
DOMAIN = f"{SERVICE['metadata']['name']}.{NAMESPACE}.svc"
ADDRESSES = (f"10.9.0.{it}" for it in itertools.count(2))


def expanded(text: str, variables: dict[str, str]) -> str:
    return re.sub(r"\$\((\w+)\)", lambda it: variables[it[1]], text)


class Pod:
    """One ordinal of the StatefulSet. Its claim outlives its processes."""

    process: subprocess.Popen[Any]

    def __init__(self, ordinal: int) -> None:
        self.ordinal, self.name = ordinal, f"{SET['metadata']['name']}-{ordinal}"
        self.address = next(ADDRESSES)
        containers.create(self.name, self.address)
        for mount in CONTAINER["volumeMounts"]:
            options = "bind,ro" if mount.get("readOnly") else "bind"
            sh(f"mount -o {options} {self.volume(mount['name'])} {self.name}{mount['mountPath']}")
        if CONTAINER["securityContext"]["readOnlyRootFilesystem"]:
            sh(f"mount -o remount,bind,ro {self.name}")

    def volume(self, name: str) -> str:
        """Makes a volume as the kubelet leaves it: root owns it, and `fsGroup` has access."""
        path, group = f"volumes/{name}-{self.name}", POD["securityContext"]["fsGroup"]
        sh(f"install -d -g {group} -m 2775 {path}")
        if name in (it["metadata"]["name"] for it in SET["spec"]["volumeClaimTemplates"]):
            sh(f"mkdir {path}/lost+found")
        else:
            (secret,) = (it["secret"] for it in POD["volumes"] if it["name"] == name)
            sh(f"install -g {group} -m {secret['defaultMode']:o} {secret['secretName']}/* {path}")
        return path

    def start(self) -> None:
        """Starts the container on a new address, as in a new pod, and waits for its startup probe."""
        self.address = next(ADDRESSES)
        containers.set_address(self.name, self.address)
        self.start_container()
        wait_until(f"the startup probe of {self.name}", lambda: self.passes("startupProbe"))

    def variables(self) -> dict[str, str]:
        fields = {"metadata.name": self.name, "metadata.namespace": NAMESPACE}
        env: dict[str, str] = {}
        for it in CONTAINER["env"]:
            source = it.get("valueFrom")
            env[it["name"]] = fields[source["fieldRef"]["fieldPath"]] if source else expanded(it["value"], env)
        return env

    def output_of(self, command: str) -> str:
        """Runs a command as `kubectl exec` does."""
        return containers.output_of(self.name, command, env=self.variables())

    def start_container(self) -> None:
        env = self.variables()
        command = json.loads(IMAGE["ENTRYPOINT"]) + [expanded(it, env) for it in CONTAINER["args"]]
        user = "{runAsUser}:{runAsGroup}".format(**POD["securityContext"])
        self.process = containers.inside(self.name, command, user, env)

    def passes(self, probe: str) -> bool:
        assert self.process.poll() is None, f"{self.name} has ended"
        request = CONTAINER[probe]["httpGet"]
        return containers.get(f"http://{self.address}:{PORTS[request['port']]}{request['path']}") is not None

    def is_ready(self) -> bool:
        """Also asserts that the kubelet has no reason to kill the container."""
        assert self.passes("livenessProbe"), f"{self.name} fails its liveness probe"
        return self.passes("readinessProbe")

    def delete(self) -> None:
        self.process.send_signal(signal.SIGTERM)
        assert self.process.wait(POD["terminationGracePeriodSeconds"]) == 0

    def delete_claim(self) -> None:
        (claim,) = SET["spec"]["volumeClaimTemplates"]
        sh(f"find volumes/{claim['metadata']['name']}-{self.name} -mindepth 1 ! -name lost+found -delete")


def update_dns(pods: list[Pod]) -> None:
    """Publishes the pods' present addresses. Until then, the others resolve the old ones."""
    assert SET["spec"]["serviceName"] == SERVICE["metadata"]["name"] and SERVICE["spec"]["clusterIP"] == "None"
    listed = [it for it in pods if SERVICE["spec"].get("publishNotReadyAddresses") or it.is_ready()]
    containers.publish({f"{it.name}.{DOMAIN} {DOMAIN}": it.address for it in listed})


def wait_ready(pods: list[Pod]) -> None:
    wait_until(f"{[it.name for it in pods]} ready", lambda: all(it.is_ready() for it in pods))


def add_pod(pods: list[Pod], pod: Pod) -> None:
    """Starts the next ordinal."""
    if SET["spec"].get("podManagementPolicy") != "Parallel":
        wait_ready(pods)
    pod.start()
    pods.append(pod)
    update_dns(pods)
