"""A network namespace for each broker, on a bridge in the clients' namespace, and nftables rules that drop packets."""

import json
import os
import signal
import sys
import traceback
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from harness.cluster import NODES, Cluster
from harness.process import Process, get, output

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


def cluster(binary: str, folder: Path, options: Sequence[str] = ()) -> Cluster:
    """Each broker has its own namespace, and serves its metrics."""
    made = Cluster(binary, folder, options, {it: HOSTS[it] for it in NODES})
    for node, broker in made.brokers.items():
        broker.prefix = inside(node)
        broker.options += [f"--metrics-host={HOSTS[node]}", f"--metrics-port={METRICS_PORT}"]
    return made


def controller(node: int) -> int:
    """The controller that this broker hears, or -1."""
    lines = get(f"http://{HOSTS[node]}:{METRICS_PORT}/metrics").splitlines()
    return next(int(it.split()[1]) for it in lines if it.startswith("seedlog_quorum_leader "))


def inside(node: int, *command: str) -> list[str]:
    return ["nsenter", f"--net=/run/netns/host{node}", *command]


def create() -> None:
    # Outside `unshare`, the commands below would change the machine's own mounts and network.
    if os.getpid() != 1 or output(["ip", "-oneline", "address"]):
        raise SystemExit("This script needs namespaces of its own. Start it with its stage's script `run`.")
    output(["bash", "-ec", f"""mount -t tmpfs none /run
        ip link set dev lo up
        ip link add name bridge0 up type bridge
        ip address add {HOSTS[CLIENTS]}/24 dev bridge0"""])
    for node in (*NODES, *WORKERS):
        name = f"host{node}"
        output(["bash", "-ec", f"""ip netns add {name}
            ip link add name {name} type veth peer name eth0 netns {name}
            ip link set dev {name} master bridge0 up
            ip -n {name} address add {HOSTS[node]}/24 dev eth0
            ip -n {name} link set dev eth0 up
            ip -n {name} link set dev lo up"""])
        # The receiver drops the packets, because a drop on output is reported to the sender's socket.
        nft(node, "add table ip cuts; add chain ip cuts input { type filter hook input priority 0; }")


def run(main: Callable[[], None]) -> None:
    """Creates the network, calls `main`, and ends the process. The kernel then ends the brokers."""
    # The first process of a PID namespace ignores a signal for which it has no handler.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    create()
    status = 0
    try:
        main()
    except BaseException:
        traceback.print_exc()
        status = 1
    sys.stdout.flush()
    # A normal exit waits for the clients, which may never close without brokers.
    os._exit(status)


def nft(node: int, commands: str) -> str:
    return output(inside(node, "nft", "--json", commands))


def cut(drops: Iterable[Drop]) -> None:
    for it in drops:
        port = f"tcp dport {it.port}" if it.port else ""
        nft(it.target, f"add rule ip cuts input ip saddr {HOSTS[it.source]} {port} counter drop")


@contextmanager
def failing(victim: Process, node: int, fault: str | None) -> Iterator[None]:
    """The broker or worker on this host is killed or paused while the block runs, or cut off until `heal`."""
    if fault == "killed":
        victim.stop(signal.SIGKILL)
    elif fault == "paused":
        victim.process.send_signal(signal.SIGSTOP)
    elif fault and node in WORKERS:
        cut(Drop(node, it) for it in NODES)
    elif fault:
        others = [it for it in NODES if it != node] + ([CLIENTS, *WORKERS] if fault == "cut off" else [])
        cut([*(Drop(it, node) for it in others), *(Drop(node, it) for it in others if it in NODES)])
    yield
    if fault == "killed":
        victim.start()
    elif fault == "paused":
        victim.process.send_signal(signal.SIGCONT)


def heal() -> None:
    for node in NODES:
        nft(node, "flush chain ip cuts input")


def dropped_packets() -> list[int]:
    """The counter of each rule."""
    items = (it for node in NODES for it in json.loads(nft(node, "list chain ip cuts input"))["nftables"])
    steps = (step for it in items if "rule" in it for step in it["rule"]["expr"])
    return [step["counter"]["packets"] for step in steps if "counter" in step]
