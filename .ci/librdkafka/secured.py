"""The brokers for the cases about logins and ACLs."""
from pathlib import Path

from harness.broker import Broker
from harness.cluster import LOOPBACK
from harness.process import free_port, output
from replicated import ThreeAsOne

PASSWORD = "a-password-of-this-stage"
LOGIN = f"security.protocol=sasl_plaintext\nsasl.mechanism=PLAIN\nsasl.username=admin\nsasl.password={PASSWORD}\n"
# These are anonymous. They expect every right that they have not denied themselves.
ANONYMOUS = {"0109", "0115", "0119"}
SUPERUSER = {"0081:Acls", "0135", "0142"}


def is_secured(case: str) -> bool:
    return bool({case, case[:4]} & (ANONYMOUS | SUPERUSER))


def login_options(address: str, folder: Path) -> list[str]:
    """Writes the superuser's password, and returns the options of a listener for its logins."""
    folder.mkdir(exist_ok=True)
    (folder / "password").write_text(PASSWORD)
    return [f"--listener=login://{address}?sasl=PLAIN", "--bootstrap-user=admin",
            f"--bootstrap-password-file={folder}/password"]


class SecuredCluster(ThreeAsOne):
    """Three brokers, at whose `addr` a client logs in as the superuser."""

    client_settings = LOGIN

    def __init__(self, binary: str, folder: str, options: list[str]) -> None:
        self.logins: list[str] = []
        super().__init__(binary, folder, options)
        self.addr = ",".join(self.logins)

    def add(self, node: int, host: str = LOOPBACK) -> Broker:
        broker = super().add(node, host)
        self.logins.append(f"{host}:{free_port()}")
        broker.options += login_options(self.logins[-1], self.folder)
        return broker


class SecuredBroker(Broker):
    """Enforces ACLs. A client of the case needs `addr` and `client_settings`."""

    def __init__(self, binary: str, folder: str, options: list[str], case: str) -> None:
        is_anonymous = case[:4] in ANONYMOUS
        self.client_settings = "" if is_anonymous else LOGIN
        login = f"127.0.0.1:{free_port()}"
        super().__init__(binary, Path(folder), f"127.0.0.1:{free_port()}" if is_anonymous else login, [
            "start", f"--data={folder}/data", "--format-if-empty", *options, *login_options(login, Path(folder))])
        self.options += [f"--listen={self.addr}"] if is_anonymous else []
        self.options += ["--config=connections.max.reauth.ms=10000"] if case[:4] == "0142" else []
        self.start()
        self.wait_until_ready()
        if is_anonymous:
            self.path("admin.properties").write_text(LOGIN)
            everything = ["--allow=*", "--operation=all", "--topic=*", "--group=*", "--cluster"]
            output([binary, "acl", "add", *everything, "-b", login, f"--command-config={folder}/admin.properties"])

    def path(self, name: str) -> Path:
        return self.folder / name
