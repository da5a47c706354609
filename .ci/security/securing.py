"""Three brokers under load follow "Secure a running cluster" of docs/security.md, and then get a new certificate."""
import json
import signal
import ssl
from pathlib import Path
from typing import Any

from application import GROUP, PARTITIONS, TOPIC, Application, Ledger
from certificates import Authority
from harness.cluster import LOOPBACK, Cluster, write_key
from harness.jvm import write_properties
from harness.process import attempt, free_port, output, wait_until
from harness.wire import Connection, trusting
from servers import ADMIN, PASSWORD

USER = "application"
OPTIONS = ["--shards=1", "--log-format=json", "--config=offsets.topic.num.partitions=3",
           "--config=group.initial.rebalance.delay.ms=0"]


class Operator:
    """Restarts the brokers with other listeners, runs commands, and reads the logs."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.folder = cluster, cluster.folder
        self.new_ports = [free_port() for _ in cluster.brokers]
        self.authority = Authority(self.folder)
        self.authority.issue("broker", "broker")
        (self.folder / "password").write_text(PASSWORD)
        # Where the commands connect, and how.
        self.connection = ["-b", cluster.addresses]

    def config(self, user: str | None) -> dict[str, Any]:
        """A client's settings for the new listener, or without a user for the old one."""
        servers = ",".join(f"127.0.0.1:{it}" for it in self.new_ports) if user else self.cluster.addresses
        login = {"security.protocol": "SASL_SSL", "ssl.ca.location": self.authority.certificate,
                 "sasl.mechanism": "SCRAM-SHA-512", "sasl.username": user, "sasl.password": PASSWORD}
        return {"bootstrap.servers": servers, **(login if user else {})}

    def log_in_as_admin(self) -> None:
        properties = write_properties(self.folder / "admin.properties", self.config(ADMIN))
        self.connection = ["-b", self.config(ADMIN)["bootstrap.servers"], "--command-config", properties]

    def command(self, words: str) -> str:
        return output([self.cluster.binary, *words.split(), *self.connection])

    def wait_until_healthy(self) -> None:
        wait_until("three ready brokers", self.cluster.is_ready, limit=120)
        self.command("cluster health --strict --wait 2m")

    def add_secure_listeners(self) -> None:
        for broker, port in zip(self.cluster.brokers.values(), self.new_ports, strict=True):
            broker.options += [f"--listener=secure://127.0.0.1:{port}?tls&sasl=SCRAM-SHA-512", "--peer-tls=required",
                               f"--tls-cert={self.folder}/broker.pem", f"--tls-key={self.folder}/broker.key"]

    def remove_open_listeners(self) -> None:
        for broker in self.cluster.brokers.values():
            broker.options.remove(f"--listen={broker.addr}")

    def restart_in_turn(self, application: Application) -> None:
        for broker in self.cluster.brokers.values():
            broker.stop(signal.SIGTERM)
            broker.start()
            self.wait_until_healthy()
            application.make_progress()

    def denials(self, verdict: str) -> list[dict[str, Any]]:
        lines = (line for it in self.cluster.brokers.values() for line in it.log.read_text().split("\n")[:-1])
        events = (json.loads(line) for line in lines if "access_denied" in line)
        return [it for it in events if it["verdict"] == verdict]

    def certificates(self) -> set[bytes | None]:
        """Those that new connections see."""
        def shown(port: int) -> bytes | None:
            with Connection(port, trusting(self.authority.certificate)) as connection:
                assert isinstance(connection.socket, ssl.SSLSocket)
                return connection.socket.getpeercert(binary_form=True)

        return {shown(port) for port in self.new_ports}


def replace(operator: Operator, old: Application, name: str) -> Application:
    """Deploys a new instance, which logs in, before the old one stops."""
    new = Application(name, operator.config(USER), old.ledger)
    wait_until(f"a record of {name}", lambda: new.acknowledged or new.ledger.errors, limit=120)
    old.stop()
    new.make_progress()
    return new


def add_acls_from_the_log(operator: Operator, application: Application) -> None:
    """Grants exactly what the log names, until a round of traffic adds nothing to the log."""
    def missing() -> list[tuple[str, str]]:
        events = operator.denials("would_deny")
        assert {it["principal"] for it in events} <= {f"User:{USER}"}, events
        return [(it["operation"], it["resource"]) for it in events]

    def is_quiet() -> bool:
        before = missing()
        for operation, resource in set(before) - granted:
            kind, name = resource.split(":", 1)
            operator.command(f"acl add --allow {USER} --operation {operation} --{kind.lower()} {name}")
            granted.add((operation, resource))
        application.make_progress()
        return len(missing()) == len(before)

    granted: set[tuple[str, str]] = set()
    wait_until("an access_denied event", missing)
    wait_until("no more access_denied events", is_quiet, limit=180)
    assert {it.split(":")[-1] for _, it in granted} == {TOPIC, GROUP}, granted


def follow_the_guide(operator: Operator, application: Application) -> Application:
    # Steps 1 to 3. The nodes have their key from the start, as every cluster on several hosts has.
    operator.command("cluster upgrade")
    operator.add_secure_listeners()
    operator.restart_in_turn(application)
    # Step 4.
    for user in ADMIN, USER:
        operator.command(f"user set {user} --password-file {operator.folder}/password")
    application = replace(operator, application, "moved")
    # Step 5.
    operator.log_in_as_admin()
    operator.command(f"acl super-users {ADMIN}")
    operator.command("acl mode log")
    add_acls_from_the_log(operator, application)
    # Step 6.
    listing = operator.command("acl enforce")
    assert all(it in listing for it in (ADMIN, USER, TOPIC, GROUP)), listing
    operator.command(f"acl enforce --super-user {ADMIN} --execute")
    application.make_progress()
    # Step 7.
    operator.remove_open_listeners()
    operator.restart_in_turn(application)
    return application


def replace_the_certificate(operator: Operator) -> None:
    def on_disk() -> set[bytes]:
        return {ssl.PEM_cert_to_DER_cert((operator.folder / "broker.pem").read_text())}

    first = on_disk()
    assert operator.certificates() == first
    operator.authority.issue("renewed", "broker")
    for suffix in "key", "pem":
        (operator.folder / f"renewed.{suffix}").replace(operator.folder / f"broker.{suffix}")
    assert on_disk() != first
    wait_until("the new certificate on every broker", lambda: operator.certificates() == on_disk(), limit=120)


def check_enforcement(operator: Operator) -> None:
    """No request was denied so far. That proves something only if the brokers deny and log a forbidden one."""
    assert not operator.denials("denied"), operator.denials("denied")[:5]
    config = write_properties(operator.folder / "user.properties", operator.config(USER))
    for port in operator.new_ports:
        done = attempt([operator.cluster.binary, "user", "ls", "-b", f"127.0.0.1:{port}", "--command-config", config])
        assert "CLUSTER_AUTHORIZATION_FAILED" in done.stderr, done
    wait_until("a denial in the log", lambda: operator.denials("denied"))


def migrate(binary: str, folder: Path) -> None:
    hosts = dict.fromkeys(range(3), LOOPBACK)
    with Cluster(binary, folder, [*OPTIONS, write_key(folder)], hosts, is_bare=True) as cluster:
        operator, ledger = Operator(cluster), Ledger()
        operator.wait_until_healthy()
        operator.command("cluster downgrade --to 3")
        operator.command(f"topic create {TOPIC} --partitions {PARTITIONS} --replication-factor 3")
        application = Application("open", operator.config(None), ledger)
        application.make_progress()
        application = follow_the_guide(operator, application)
        print("   three brokers under load go from plaintext to enforce, by the guide | held")

        replace_the_certificate(operator)
        application.make_progress()
        application = replace(operator, application, "renewed")
        print("   new connections see a replaced certificate, without a restart | held")

        application.stop_producing()
        wait_until("every acknowledged record", lambda: ledger.acknowledged <= ledger.read, limit=120)
        application.stop()
        assert not ledger.errors, ledger.errors[:5]
        assert sorted(ledger.sent) == sorted(it[0] for it in ledger.acknowledged), "a record has no acknowledgement"
        assert ledger.read == ledger.acknowledged, "a record is stored twice"
        check_enforcement(operator)
        print(f"   all {len(ledger.sent)} records are acknowledged and read, and no request is denied | held")
