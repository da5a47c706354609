"""The broker for the cases about logins and ACLs."""
import atexit
import subprocess
from pathlib import Path

from broker import Broker, bound, free_port, wait_until

PASSWORD = "a-password-of-this-stage"
# The suite is built without OpenSSL, which librdkafka needs for SCRAM.
LOGIN = f"security.protocol=sasl_plaintext\nsasl.mechanism=PLAIN\nsasl.username=admin\nsasl.password={PASSWORD}\n"
# These are anonymous. They expect every right that they have not denied themselves.
ANONYMOUS = {"0109", "0115", "0119"}
SUPERUSER = {"0081:Acls", "0135", "0142"}


def is_secured(case: str) -> bool:
    return bool({case, case[:4]} & (ANONYMOUS | SUPERUSER))


class SecuredBroker(Broker):
    """Enforces ACLs. A client of the case needs `addr` and `client_settings`."""

    def __init__(self, binary: str, folder: str, options: list[str], case: str) -> None:
        self.is_anonymous = case[:4] in ANONYMOUS
        self.client_settings = "" if self.is_anonymous else LOGIN
        reauthentication = ["--config=connections.max.reauth.ms=10000"] if case[:4] == "0142" else []
        super().__init__(binary, folder, options=options + reauthentication)
        if self.is_anonymous:
            Path(self.path("admin.properties")).write_text(LOGIN)
            everything = ["--allow=*", "--operation=all", "--topic=*", "--group=*", "--cluster"]
            login = ["-b", f"127.0.0.1:{self.login_port}", "--command-config", self.path("admin.properties")]
            subprocess.run([binary, "acl", "add", *everything, *login], check=True, stdout=subprocess.DEVNULL)

    def start(self) -> None:
        Path(self.path("password")).write_text(PASSWORD)
        self.login_port = free_port() if self.is_anonymous else self.port
        argv = [self.binary, "start", "--data", self.path("data"), "--format-if-empty", *self.options,
                f"--listener=login://127.0.0.1:{self.login_port}?sasl=PLAIN",
                "--bootstrap-user=admin", "--bootstrap-password-file", self.path("password")]
        if self.is_anonymous:
            argv += ["--listen", self.addr]
        with open(self.path("out"), "wb") as out, open(self.path("err"), "wb") as err:
            self.process = subprocess.Popen(bound(argv), stdin=subprocess.DEVNULL, stdout=out, stderr=err)
        atexit.register(self.process.kill)
        wait_until("the broker's ready line", self.is_ready)
