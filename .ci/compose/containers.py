"""Containers without an engine: each has a network namespace on one bridge, a root of its own and the image's user.

This machine's /usr stands for the base image, and the given binary for the Dockerfile's first stage. The scripts that
import this module take two arguments: that binary, and an empty directory.
"""
import os
import subprocess
import sys
import urllib.error
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

from harness import process

BINARY, ROOT = map(os.path.abspath, sys.argv[1:])
LAST_STAGE = Path("Dockerfile").read_text().split("\nFROM ")[-1].splitlines()[1:]
IMAGE = dict(line.split(" ", 1) for line in LAST_STAGE if line[:1].isupper())
INSTALLED = IMAGE["COPY"].split()[-1]
HOSTS_BYTES = 2048


def sh(script: str) -> None:
    subprocess.run(["bash", "-ec", script], check=True, cwd=ROOT)


def run_with_network(main: Callable[[], None]) -> None:
    """Sets up the bridge and calls `main`. After a failure it prints the end of each container's log."""
    publish({})
    sh("""mount -t tmpfs none /run; mount --bind hosts /etc/hosts; mkdir volumes; ip link set dev lo up
        ip link add name bridge0 up type bridge; ip address add 10.9.0.1/24 dev bridge0""")
    try:
        main()
    except BaseException:
        sh("tail -n 20 *.log")
        raise


def publish(addresses: Mapping[str, str]) -> None:
    """Sets the names that this process and all containers can resolve."""
    lines = "".join(f"{address} {name}\n" for name, address in addresses.items())
    assert len(lines) < HOSTS_BYTES
    # One write of a fixed size, so that no reader finds the file empty.
    file = os.open(f"{ROOT}/hosts", os.O_WRONLY | os.O_CREAT, 0o644)
    os.write(file, lines.ljust(HOSTS_BYTES, "\n").encode())
    os.close(file)


def create(name: str, address: str) -> None:
    sh(f"""ip netns add {name}; ip link add name {name} type veth peer name eth0 netns {name}
        ip link set dev {name} master bridge0 up; ip -n {name} link set dev eth0 up; ip -n {name} link set dev lo up
        mkdir {name}; mount --bind {name} {name}; cd {name}; mkdir etc; touch etc/hosts; mount --bind ../hosts etc/hosts
        for it in usr bin lib lib64 dev proc; do [ ! -e /$it ] || {{ mkdir $it; mount -o bind,ro /$it $it; }}; done
        mount -t tmpfs none .{os.path.dirname(INSTALLED)}; touch .{INSTALLED}; mount -o bind,ro {BINARY} .{INSTALLED}
        chroot . {IMAGE['RUN']}""")
    set_address(name, address)


def mount_file(name: str, source: str, path: str) -> None:
    """Mounts a file of the repository into a container."""
    sh(f"install -D /dev/null {name}{path}; mount -o bind,ro {os.path.abspath(source)} {name}{path}")


def set_address(name: str, address: str) -> None:
    sh(f"ip -n {name} address flush dev eth0; ip -n {name} address add {address}/24 dev eth0")


def inside(
    name: str, command: Sequence[str], user: str = IMAGE["USER"], env: Mapping[str, str] | None = None, **streams: Any
) -> subprocess.Popen[Any]:
    """Starts a command in a container. Its output goes to the container's log, unless `streams` say otherwise."""
    enter = ["nsenter", f"--net=/run/netns/{name}", "chroot", f"--userspec={user}", f"{ROOT}/{name}"]
    with open(f"{ROOT}/{name}.log", "a") as log:
        return subprocess.Popen(
            [*enter, "env", f"--chdir={IMAGE['WORKDIR']}", *command],
            env={"PATH": "/usr/local/bin:/usr/sbin:/usr/bin:/bin", **(env or {})},
            **{"stdout": log, "stderr": log, **streams},
        )


def output_of(name: str, command: str, text: str = "", env: Mapping[str, str] | None = None) -> str:
    """Runs a command that must succeed in a container, with `text` as its input."""
    running = inside(name, command.split(), env=env, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
    printed: str = running.communicate(text, timeout=120)[0]
    assert running.returncode == 0, (command, printed)
    return printed


def make_keys(place: str, names: Sequence[str]) -> None:
    """Writes the secrets of a new cluster to `seedlog-keys`, as docs/deployment.md does."""
    subprocess.run([os.path.abspath("docs/deploy/make-keys"), place, *names], check=True, cwd=ROOT, capture_output=True)


def assert_needs_login(address: str) -> None:
    """Asserts that a client outside the containers gets nothing without TLS, and nothing with TLS alone."""
    only_tls = Path(ROOT, "tls.properties")
    only_tls.write_text(f"security.protocol=SSL\nssl.truststore.location={ROOT}/seedlog-keys/broker.pem\n")
    for flags, cause in (["--plaintext"], "expects TLS"), (["--command-config", str(only_tls)], "login"):
        done = process.attempt([BINARY, "topic", "ls", "-b", address, *flags])
        assert done.returncode != 0 and cause in done.stderr, done


def log_of(name: str) -> str:
    return Path(ROOT, f"{name}.log").read_text()


def get(url: str) -> str | None:
    """The body of a successful response."""
    try:
        return process.get(url, 10)
    except (urllib.error.URLError, ConnectionError):
        return None
