"""A network namespace for each broker, on a bridge in the clients' namespace, and nftables rules that drop packets."""

import json
import os
import subprocess
import urllib.request
from collections.abc import Iterable
from typing import NamedTuple

from faults import NODES, Voter

CLIENTS = 0
# Hosts for clients that are cut off one at a time.
WORKERS = (4, 5)
HOSTS = {node: f"10.9.0.{10 + node}" for node in (CLIENTS, *NODES, *WORKERS)}
METRICS_PORT = 9094


class Drop(NamedTuple):
    """The broker `target` drops the packets from `source`: all, or only those to one port."""

    source: int
    target: int
    port: int | None = None


class NamespacedVoter(Voter):
    hosts = HOSTS

    def command(self) -> list[str]:
        metrics = ["--metrics-host", HOSTS[self.node], "--metrics-port", str(METRICS_PORT)]
        return inside(self.node, *super().command(), *metrics)

    def controller(self) -> int:
        """The controller that this broker hears, or -1."""
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://{HOSTS[self.node]}:{METRICS_PORT}/metrics", timeout=60) as page:
            return next(int(line.split()[1]) for line in page if line.startswith(b"seedlog_quorum_leader "))


def inside(node: int, *command: str) -> list[str]:
    return ["nsenter", f"--net=/run/netns/host{node}", *command]


def run(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def create() -> None:
    # Outside `unshare`, the commands below would change the machine's own mounts and network.
    if os.getpid() != 1 or run("ip", "-oneline", "address"):
        raise SystemExit("This script needs namespaces of its own. Start it with .ci/cluster/run.")
    run("bash", "-ec", f"""mount -t tmpfs none /run
        ip link set dev lo up
        ip link add name bridge0 up type bridge
        ip address add {HOSTS[CLIENTS]}/24 dev bridge0""")
    for node in (*NODES, *WORKERS):
        name = f"host{node}"
        run("bash", "-ec", f"""ip netns add {name}
            ip link add name {name} type veth peer name eth0 netns {name}
            ip link set dev {name} master bridge0 up
            ip -n {name} address add {HOSTS[node]}/24 dev eth0
            ip -n {name} link set dev eth0 up
            ip -n {name} link set dev lo up""")
        # The receiver drops the packets, because a drop on output is reported to the sender's socket.
        nft(node, "add table ip cuts; add chain ip cuts input { type filter hook input priority 0; }")


def nft(node: int, commands: str) -> str:
    return run(*inside(node, "nft", "--json", commands))


def cut(drops: Iterable[Drop]) -> None:
    for it in drops:
        port = f"tcp dport {it.port}" if it.port else ""
        nft(it.target, f"add rule ip cuts input ip saddr {HOSTS[it.source]} {port} counter drop")


def heal() -> None:
    for node in NODES:
        nft(node, "flush chain ip cuts input")


def dropped_packets() -> list[int]:
    """The counter of each rule."""
    items = (it for node in NODES for it in json.loads(nft(node, "list chain ip cuts input"))["nftables"])
    steps = (step for it in items if "rule" in it for step in it["rule"]["expr"])
    return [step["counter"]["packets"] for step in steps if "counter" in step]
