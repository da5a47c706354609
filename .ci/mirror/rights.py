"""Both sides have TLS, logins and ACLs. The mirror's users have only the rights that the manual gives them."""
import shlex
from pathlib import Path

from common import creation, kafka, mirror
from harness import jvm
from harness.broker import dev
from harness.process import LIMIT_SECONDS, held, output, wait_until
from harness.recipes import recipe

PASSWORD = "a-password-of-this-stage"


def secured_kafka(secure: Path) -> dict[str, object]:
    """Kafka's settings, with the certificate of `seedlog dev --secure`."""
    passwords = " ".join(f'user_{user}="{PASSWORD}"' for user in ("admin", "mirror"))
    return {
        "listener.security.protocol.map": "SASL_SSL:SASL_SSL,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name": "SASL_SSL",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.sasl_ssl.plain.sasl.jaas.config": jvm.jaas("PLAIN", "admin", PASSWORD, passwords),
        "ssl.keystore.type": "PEM", "ssl.keystore.location": secure / "broker.pem",
        "ssl.truststore.type": "PEM", "ssl.truststore.location": secure / "ca.pem",
        "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        # The broker reaches its controller without a login.
        "super.users": "User:admin;User:ANONYMOUS",
    }


def run(binary: str, folder: Path) -> None:
    secure, env = folder / "seedlog/data/secure", ["env", f"XDG_CONFIG_HOME={folder}"]
    (password := folder / "password").write_text(PASSWORD)

    def seedlog(profile: str, *words: str, text: str = "") -> str:
        return output([*env, binary, *words, f"--profile={profile}"], text)

    with (dev(binary, folder / "seedlog", "--secure") as target,
          kafka(folder, 1, secured_kafka(secure), "SASL_SSL") as source):
        output([*env, binary, "profile", "set", "new-admin", "-b", target.addr,
                f"--command-config={secure}/client.properties"])
        for profile, user in ("old-admin", "admin"), ("old", "mirror"), ("new", "mirror"):
            address, mechanism = (target.addr, "SCRAM-SHA-512") if profile == "new" else (source.addresses, "PLAIN")
            output([*env, binary, "profile", "set", profile, "-b", address, f"--ca={secure}/ca.pem", f"--user={user}",
                    f"--password-file={password}", f"--mechanism={mechanism}"])
        seedlog("new-admin", "user", "set", "mirror", f"--password-file={password}")
        for line in recipe("mirror", {}, "docs/mirror.md").splitlines():
            output([*env, binary, *shlex.split(line, comments=True)[1:]])
        seedlog("old-admin", *creation("orders"))
        seedlog("old-admin", "acl", "add", "--allow=app-1", "--topic=orders", "--operation=read")
        seedlog("old-admin", "group", "config", "workers", "share.auto.offset.reset=earliest")
        seedlog("old-admin", "produce", "orders", "--partition=0", text="1\n2\n3\n4\n")
        assert seedlog("old-admin", "consume", "orders", "--group=billing", "--accept-loss", "-n", "3") == "1\n2\n3\n"
        assert seedlog("old-admin", "consume", "orders", "--queue=workers", "--accept-loss", "-n4") == "1\n2\n3\n4\n"
        seedlog("old-admin", "topic", "trim", "orders", "--to=1", "--partition=0", "--execute")
        # Kafka answers a Fetch beyond the quota without any partition.
        seedlog("old-admin", "bench", "produce", "large", "--total=1MB", "--partitions=4", "--batch-size=16KiB")
        seedlog("old-admin", "quota", "set", "--user=mirror", "--consumer-byte-rate=80000")
        flags = ["--acls=User:app-*", "--profile=new"]
        seedlog("new", "mirror", "run", "*", "--from=old", flags[0], "--dry-run")
        copying = mirror(binary, folder, "old", target.addr, *flags)
        copying.prefix = env
        with copying:
            wait_until("a complete copy", lambda: copying.has_printed("caught up"), LIMIT_SECONDS)
            wait_until("the ACL", lambda: "app-1" in seedlog("new-admin", "acl", "ls"))
            assert "start=1 end=4" in seedlog("new", "topic", "describe", "orders")
            for command in "verify", "promote":
                seedlog("new", "mirror", command, "*", "--from=old")
            assert "seedlog:" not in copying.printed(), copying.printed()
        seedlog("new-admin", "produce", "orders", "--partition=0", text="5\n")
        for kind, rest in ("--group=billing", "4\n5\n"), ("--queue=workers", "5\n"):
            assert seedlog("new-admin", "consume", "orders", kind, "--accept-loss", "--until-end") == rest, kind
        assert "earliest" in seedlog("new-admin", "group", "config", "workers")
    held("the manual's rights move records, a start, a group, a share group and an ACL, over TLS with logins")
