"""Three brokers under load follow "Secure a running cluster" of docs/security.md, and then get a new certificate."""
import json
import os
import signal
import ssl
import subprocess
from pathlib import Path
from typing import Any

from broker import bound, wait_until
from certificates import Authority
from programs import run
from servers import ADMIN, PASSWORD, free_ports, write_properties
from traffic import GROUP, PARTITIONS, TOPIC, Application, Ledger
from wire import Connection, trusting

NODES = range(3)
USER = "application"


class Cluster:
    def __init__(self, binary: str, folder: Path) -> None:
        self.binary, self.folder = binary, folder
        self.old_ports, self.new_ports, self.peer_ports = (free_ports(3) for _ in range(3))
        self.processes: dict[int, subprocess.Popen[bytes]] = {}
        self.authority = Authority(folder)
        self.authority.issue("broker", "broker")
        (folder / "cluster.key").write_text(os.urandom(32).hex())
        (folder / "cluster.key").chmod(0o600)
        (folder / "password").write_text(PASSWORD)
        # Where the operator's commands connect, and how.
        self.operator = ["-b", self.config(None)["bootstrap.servers"]]

    def config(self, user: str | None) -> dict[str, Any]:
        """A client's settings for the new listener, or without a user for the old one."""
        servers = ",".join(f"127.0.0.1:{it}" for it in (self.new_ports if user else self.old_ports))
        login = {"security.protocol": "SASL_SSL", "ssl.ca.location": self.authority.certificate,
                 "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user, "sasl.password": PASSWORD}
        return {"bootstrap.servers": servers, **(login if user else {})}

    def log_in_as_admin(self) -> None:
        properties = write_properties(self.folder / "admin.properties", self.config(ADMIN))
        self.operator = ["-b", self.config(ADMIN)["bootstrap.servers"], "--command-config", properties]

    def command(self, words: str) -> str:
        return run([self.binary, *words.split(), *self.operator])

    def log(self, node: int) -> Path:
        return self.folder / f"node-{node}.log"

    def start(self, node: int, old: bool, new: bool) -> None:
        voters = ",".join(f"{it}@127.0.0.1:{self.peer_ports[it]}" for it in NODES)
        argv = [self.binary, "start", f"--node-id={node}", f"--data={self.folder}/data-{node}", "--format-if-empty",
                "--cluster-id=migration", f"--voters={voters}", f"--peer-listen=127.0.0.1:{self.peer_ports[node]}",
                f"--cluster-key-file={self.folder}/cluster.key", "--shards=1", "--log-format=json",
                "--config=offsets.topic.num.partitions=3", "--config=group.initial.rebalance.delay.ms=0"]
        if old:
            argv += [f"--listen=127.0.0.1:{self.old_ports[node]}"]
        if new:
            argv += [f"--listener=secure://127.0.0.1:{self.new_ports[node]}?tls&sasl=SCRAM-SHA-512",
                     f"--tls-cert={self.folder}/broker.pem", f"--tls-key={self.folder}/broker.key",
                     "--peer-tls=required"]
        with self.log(node).open("ab") as log, self.log(node).with_suffix(".out").open("wb") as out:
            self.processes[node] = subprocess.Popen(bound(argv), stdin=subprocess.DEVNULL, stdout=out, stderr=log)

    def wait_until_healthy(self) -> None:
        def are_ready() -> bool:
            assert all(it.poll() is None for it in self.processes.values()), "a broker has ended"
            return all("ready" in self.log(node).with_suffix(".out").read_text() for node in NODES)

        wait_until("three ready brokers", are_ready, limit=120)
        self.command("cluster health --strict --wait 2m")

    def restart_in_turn(self, application: Application, old: bool) -> None:
        for node in NODES:
            self.processes[node].send_signal(signal.SIGTERM)
            assert self.processes[node].wait(120) == 0
            self.start(node, old, new=True)
            self.wait_until_healthy()
            application.make_progress()

    def denials(self, verdict: str) -> list[dict[str, Any]]:
        lines = (line for node in NODES for line in self.log(node).read_text().split("\n")[:-1])
        events = (json.loads(line) for line in lines if "access_denied" in line)
        return [it for it in events if it["verdict"] == verdict]

    def certificates(self) -> set[bytes | None]:
        """Those that new connections see."""
        def shown(port: int) -> bytes | None:
            with Connection(port, trusting(self.authority.certificate)) as connection:
                assert isinstance(connection.socket, ssl.SSLSocket)
                return connection.socket.getpeercert(binary_form=True)

        return {shown(port) for port in self.new_ports}


def replace(cluster: Cluster, old: Application, name: str) -> Application:
    """Deploys a new instance, which logs in, before the old one stops."""
    new = Application(name, cluster.config(USER), old.ledger)
    wait_until(f"a record of {name}", lambda: new.acknowledged or new.ledger.errors, limit=120)
    old.stop()
    new.make_progress()
    return new


def add_acls_from_the_log(cluster: Cluster, application: Application) -> None:
    """Grants exactly what the log names, until a round of traffic adds nothing to the log."""
    def missing() -> list[tuple[str, str]]:
        events = cluster.denials("would_deny")
        assert {it["principal"] for it in events} <= {f"User:{USER}"}, events
        return [(it["operation"], it["resource"]) for it in events]

    def is_quiet() -> bool:
        before = missing()
        for operation, resource in set(before) - granted:
            kind, name = resource.split(":", 1)
            cluster.command(f"acl add --allow {USER} --operation {operation} --{kind.lower()} {name}")
            granted.add((operation, resource))
        application.make_progress()
        return len(missing()) == len(before)

    granted: set[tuple[str, str]] = set()
    wait_until("an access_denied event", missing)
    wait_until("no more access_denied events", is_quiet, limit=180)
    assert {it.split(":")[-1] for _, it in granted} == {TOPIC, GROUP}, granted


def follow_the_guide(cluster: Cluster, application: Application) -> Application:
    # Steps 1 to 3. The nodes have their key from the start, as every cluster on several hosts has.
    cluster.command("cluster upgrade")
    cluster.restart_in_turn(application, old=True)
    # Step 4.
    for user in ADMIN, USER:
        cluster.command(f"user set {user} --password-file {cluster.folder}/password")
    application = replace(cluster, application, "moved")
    # Step 5.
    cluster.log_in_as_admin()
    cluster.command(f"acl super-users {ADMIN}")
    cluster.command("acl mode log")
    add_acls_from_the_log(cluster, application)
    # Step 6.
    listing = cluster.command("acl enforce")
    assert all(it in listing for it in (ADMIN, USER, TOPIC, GROUP)), listing
    cluster.command(f"acl enforce --super-user {ADMIN} --execute")
    application.make_progress()
    # Step 7.
    cluster.restart_in_turn(application, old=False)
    return application


def replace_the_certificate(cluster: Cluster) -> None:
    def on_disk() -> set[bytes]:
        return {ssl.PEM_cert_to_DER_cert((cluster.folder / "broker.pem").read_text())}

    first = on_disk()
    assert cluster.certificates() == first
    cluster.authority.issue("renewed", "broker")
    for suffix in "key", "pem":
        (cluster.folder / f"renewed.{suffix}").replace(cluster.folder / f"broker.{suffix}")
    assert on_disk() != first
    wait_until("the new certificate on every broker", lambda: cluster.certificates() == on_disk(), limit=120)


def check_enforcement(cluster: Cluster) -> None:
    """No request was denied so far. That proves something only if the brokers deny and log a forbidden one."""
    assert not cluster.denials("denied"), cluster.denials("denied")[:5]
    properties = write_properties(cluster.folder / "user.properties", cluster.config(USER))
    for port in cluster.new_ports:
        argv = [cluster.binary, "user", "ls", "-b", f"127.0.0.1:{port}", "--command-config", properties]
        done = subprocess.run(argv, capture_output=True, text=True, timeout=180)
        assert "CLUSTER_AUTHORIZATION_FAILED" in done.stderr, done
    wait_until("a denial in the log", lambda: cluster.denials("denied"))


def migrate(binary: str, folder: Path) -> None:
    cluster, ledger = Cluster(binary, folder), Ledger()
    try:
        for node in NODES:
            cluster.start(node, old=True, new=False)
        cluster.wait_until_healthy()
        cluster.command("cluster downgrade --to 3")
        cluster.command(f"topic create {TOPIC} --partitions {PARTITIONS} --replication-factor 3")
        application = Application("open", cluster.config(None), ledger)
        application.make_progress()
        application = follow_the_guide(cluster, application)
        print("   three brokers under load go from plaintext to enforce, by the guide | held")

        replace_the_certificate(cluster)
        application.make_progress()
        application = replace(cluster, application, "renewed")
        print("   new connections see a replaced certificate, without a restart | held")

        application.stop_producing()
        wait_until("every acknowledged record", lambda: ledger.acknowledged <= ledger.read, limit=120)
        application.stop()
        assert not ledger.errors, ledger.errors[:5]
        assert sorted(ledger.sent) == sorted(it[0] for it in ledger.acknowledged), "a record has no acknowledgement"
        assert ledger.read == ledger.acknowledged, "a record is stored twice"
        check_enforcement(cluster)
        print(f"   all {len(ledger.sent)} records are acknowledged and read, and no request is denied | held")
    except BaseException:
        for node in cluster.processes:
            print(f"The end of node {node}'s log:\n{cluster.log(node).read_text()[-3000:]}")
        raise
    finally:
        for process in cluster.processes.values():
            process.kill()
            process.wait()
