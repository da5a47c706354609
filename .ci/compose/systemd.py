"""Verifies the systemd unit, and runs its command with the sample config file on three hosts."""
import configparser
import re
import shlex
import signal
import socket
import subprocess
import tomllib
from pathlib import Path

import containers
from containers import BINARY, IMAGE, INSTALLED, ROOT, inside, output_of, sh
from harness.process import held, wait_until

UNIT = Path("docs/deploy/systemd/seedlog.service").read_text()
CONFIG = Path("docs/deploy/systemd/seedlog.toml").read_text()
KEYS = tomllib.loads(CONFIG)
# The name of each voter's host, by its node id.
VOTERS = dict(it.rsplit(":", 1)[0].split("@") for it in KEYS["voters"])
PARSED = configparser.ConfigParser(interpolation=None)
PARSED.read_string(UNIT)
SERVICE = PARSED["Service"]
COMMAND = shlex.split(SERVICE["ExecStart"])
PLACE = str(Path(COMMAND[-1]).parent)


def complaints(unit: str) -> str:
    """What `systemd-analyze verify` prints. It exits with 0 even for an unknown key."""
    path = Path(ROOT, "seedlog.service")
    path.write_text(unit.replace(INSTALLED, BINARY))
    done = subprocess.run(["systemd-analyze", "verify", "--recursive-errors=no", path], capture_output=True, text=True)
    return done.stdout + done.stderr + (f"exit code {done.returncode}" if done.returncode else "")


class Host:
    def __init__(self, node: str) -> None:
        self.name, self.dns_name = f"host-{node}", VOTERS[node]
        containers.create(self.name, f"10.9.0.1{node}")
        sh(f"""cd {self.name}; install -d -o {IMAGE['USER'].split(':')[0]} var/lib/{SERVICE['StateDirectory']}
            install -D -g {IMAGE['USER'].split(':')[1]} -m 640 -t .{PLACE} ../seedlog-keys/*""")
        own = re.sub(r"(?m)^node-id = .*", f"node-id = {node}", CONFIG)
        own = re.sub(r"advertise=[^:]*", f"advertise={self.dns_name}", own)
        Path(f"{ROOT}/{self.name}{COMMAND[-1]}").write_text(own)
        self.socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.socket.bind(f"{ROOT}/{self.name}/notify")
        self.socket.settimeout(60)
        sh(f"chmod 777 {self.name}/notify")

    def start(self) -> None:
        self.process = inside(self.name, COMMAND, env={"NOTIFY_SOCKET": "/notify"})

    def expect(self, words: str) -> None:
        """Waits for a notification with these words. Only changes of the status may come before it."""
        while words not in (message := self.socket.recv(4096).decode()):
            assert message.startswith("STATUS="), message

    def is_in_sync(self) -> bool:
        url = f"http://127.0.0.1:{KEYS['metrics-port']}/readyz/in-sync"
        return inside(self.name, ["curl", "--silent", "--fail", url]).wait() == 0

    def restart(self) -> None:
        self.process.send_signal(signal.SIGTERM)
        self.expect("STOPPING=1")
        assert self.process.wait(int(SERVICE["TimeoutStopSec"])) == 0
        self.start()
        self.expect("READY=1")


def main() -> None:
    assert complaints(UNIT.replace("Restart=", "Restrat=")), "a misspelt key passes"
    assert not (found := complaints(UNIT)), found
    held("systemd-analyze verify")

    containers.make_keys(PLACE, list(VOTERS.values()))
    containers.publish({name: f"10.9.0.1{node}" for node, name in VOTERS.items()})
    hosts = [Host(node) for node in VOTERS]
    first = hosts[0]
    assert inside(first.name, COMMAND).wait(60) == 1 and "is its disk mounted?" in containers.log_of(first.name)
    assert inside(first.name, [*COMMAND[:-1], "/missing.toml"]).wait(60) == int(SERVICE["RestartPreventExitStatus"])
    for host in hosts:
        output_of(host.name, f"seedlog format --config {COMMAND[-1]}")
    first.start()
    first.expect("waits for broker 2")
    for host in hosts[1:]:
        host.start()
    for host in hosts:
        host.expect("READY=1")
    containers.assert_needs_login(f"{first.dns_name}:9092")
    assert containers.get(f"http://{first.dns_name}:{KEYS['metrics-port']}/metrics") is None
    login = f"-b {first.dns_name} --command-config {PLACE}/admin.properties"
    assert "enforce" in output_of(first.name, f"seedlog acl mode {login}")
    held("another host needs TLS and a login, and gets no metrics")
    output_of(first.name, f"seedlog produce t {login}", "kept\n")
    for host in hosts:
        host.restart()
        wait_until(f"{host.name} in sync", host.is_in_sync)
    assert output_of(first.name, f"seedlog consume t --until-end {login}") == "kept\n"
    held("the unit's command on three hosts: waiting, ready, and a rolling restart")


containers.run_with_network(main)
