"""Compares Seedlog's verdicts on certificate chains with those of `openssl verify` and of Java's TLS.

A client's chain meets a Kafka listener and an HTTP listener, with TLS 1.2 and 1.3. A server's meets the command line.
"""
import http.client
import ssl
from pathlib import Path

from chain_cases import ALL, CASES, GOOD_CLIENT, GOOD_SERVER, JAVA, NOBODY, OPENSSL, ROOT, SEEDLOG, Case, Certificate
from harness import ROOT as REPOSITORY
from harness.broker import Broker, server
from harness.process import attempt, free_port, output
from harness.wire import Connection
from servers import java

CONFIG = """
[ca]
default_ca = own
[own]
database = {folder}/index
serial = {folder}/serial
new_certs_dir = {folder}
unique_subject = no
policy = names
[names]
commonName = supplied
emailAddress = optional
"""


class Files:
    """Makes each key and each certificate once."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.count = folder, 0
        self.requests: dict[object, Path] = {}
        self.certificates: dict[Certificate, Path] = {}
        self.config = self.write(CONFIG.format(folder=folder))
        (folder / "index").touch()

    def write(self, text: str = "") -> Path:
        self.count += 1
        path = self.folder / str(self.count)
        path.write_text(text)
        return path

    def request(self, of: Certificate) -> Path:
        """The file starts with the key."""
        identity = of.subject, of.key, of.key_number
        if identity not in self.requests:
            self.requests[identity] = self.write(output(
                ["openssl", "req", "-new", "-newkey", *of.key, "-nodes", "-subj", f"/{of.subject}", "-keyout", "-"]))
        return self.requests[identity]

    def certificate(self, of: Certificate) -> Path:
        if of not in self.certificates:
            signer = ["-cert", str(self.certificate(of.issuer))] if of.issuer else ["-selfsign"]
            extensions = ["-extfile", str(self.write(of.extensions))] if of.extensions else []
            path = self.write(output([
                "openssl", "ca", "-batch", "-notext", "-rand_serial", "-preserveDN", "-config", str(self.config),
                "-in", str(self.request(of)), "-keyfile", str(self.request(of.issuer or of)), "-md", of.digest,
                *signer, *extensions, *of.validity]))
            text = "" if of.extensions else output(["openssl", "x509", "-in", str(path), "-noout", "-text"])
            assert of.extensions or "Version: 1" in text, "this openssl makes no certificate of version 1"
            self.certificates[of] = path
        return self.certificates[of]

    def identity(self, own: Certificate, intermediates: list[Certificate]) -> Path:
        """A file with the key and the chain."""
        key = self.request(own).read_text().partition("-----BEGIN CERTIFICATE REQUEST")[0]
        return self.write(key + "".join(self.certificate(it).read_text() for it in [own, *intermediates]))


class Handshake:
    """The files of both sides. The side that the case is not about has a good certificate."""

    def __init__(self, files: Files, case: Case) -> None:
        own, anchor = files.identity(case.own, case.intermediates()), files.certificate(case.anchor())
        good, root = files.identity(GOOD_CLIENT if case.host else GOOD_SERVER, []), files.certificate(ROOT)
        self.host = case.host or "localhost"
        self.client, self.server = (good, own) if case.host else (own, good)
        self.client_trusts, self.server_trusts = (anchor, root) if case.host else (root, anchor)

    def for_java(self) -> str:
        return f"{self.host} {self.client} {self.client_trusts} {self.server} {self.server_trusts}\n"


def openssl_accepts(files: Files, case: Case) -> bool:
    purpose = ["-purpose", "sslserver" if case.host else "sslclient"]
    host = ["-verify_ip" if case.host[0].isdigit() else "-verify_hostname", case.host] if case.host else []
    untrusted = [f"-untrusted={files.certificate(it)}" for it in case.intermediates()]
    # With -partial_chain any trusted certificate ends a chain, as in Java.
    done = attempt(["openssl", "verify", "-partial_chain", "-trusted", str(files.certificate(case.anchor())),
                    *purpose, *host, *untrusted, str(files.certificate(case.own))])
    assert done.returncode in (0, 2), f"{case.name}: {done.stderr}"
    return done.returncode == 0


def is_served(handshake: Handshake, port: int, is_http: bool, version: ssl.TLSVersion) -> bool:
    # This client trusts nobody, because OpenSSL would add trusted certificates to the chain that it shows.
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    # The client must be willing to show a weak certificate.
    context.set_ciphers("DEFAULT:@SECLEVEL=0")
    context.load_cert_chain(handshake.client)
    context.maximum_version = version
    try:
        if not is_http:
            with Connection(port, context) as connection:
                return connection.is_served()
        page = http.client.HTTPSConnection("127.0.0.1", port, context=context, timeout=60)
        page.request("GET", "/v3/clusters")
        with page.getresponse():
            return True
    except (ssl.SSLError, ConnectionResetError, BrokenPipeError):
        return False


def command_connects(broker: Broker, handshake: Handshake, files: Files) -> bool:
    config = files.write(f"security.protocol=SSL\nssl.truststore.location={handshake.client_trusts}\n"
                         f"ssl.keystore.location={handshake.client}\n")
    address = f"{handshake.host}:{broker.port}"
    done = attempt([broker.binary, "topic", "ls", "-b", address, f"--command-config={config}"])
    assert done.returncode == 0 or "invalid peer certificate" in done.stderr, done.stderr
    return done.returncode == 0


def seedlog_accepts(binary: str, files: Files, case: Case, handshake: Handshake) -> bool:
    port, http_port = free_port(), free_port()
    flags = [
        "--shards", "1", "--journal-initial-bytes", "128KiB",
        "--listener", f"mtls://127.0.0.1:{port}?mtls&advertise={handshake.host}:{port}",
        "--listener", f"https://127.0.0.1:{http_port}?mtls",
        f"--tls-cert={handshake.server}", f"--tls-key={handshake.server}", f"--tls-client-ca={handshake.server_trusts}",
    ]
    with server(binary, files.folder / f"broker-{port}-{http_port}", f"127.0.0.1:{port}", *flags) as broker:
        if case.host:
            verdicts = [command_connects(broker, handshake, files)]
        else:
            verdicts = [is_served(handshake, it, it == http_port, version)
                        for it in (port, http_port) for version in (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)]
        broker.check()
    assert len(set(verdicts)) == 1, f"{case.name}: the listeners and versions of TLS disagree: {verdicts}"
    return verdicts[0]


def documented() -> dict[str, frozenset[str]]:
    """Who accepts each kind of chain, according to the manual."""
    section = (REPOSITORY / "docs/security.md").read_text().partition("| chain | Seedlog | OpenSSL | Java |")[2]
    rows = ([cell.strip() for cell in it.split("|")[1:5]] for it in section.partition("\n\n")[0].splitlines()[2:])
    return {chain: frozenset(name for name, cell in zip((SEEDLOG, OPENSSL, JAVA), cells, strict=True) if cell == "yes")
            for chain, *cells in rows}


def compare(binary: str, folder: Path) -> None:
    files = Files(folder)
    handshakes = [Handshake(files, it) for it in CASES]
    of_java = output(java("Handshakes"), "".join(it.for_java() for it in handshakes)).splitlines()
    wrong = []
    for case, handshake, java_says in zip(CASES, handshakes, of_java, strict=True):
        verdicts = {SEEDLOG: seedlog_accepts(binary, files, case, handshake), OPENSSL: openssl_accepts(files, case),
                    JAVA: java_says == "accepted"}
        if {name for name, accepts in verdicts.items() if accepts} != case.accepted_by:
            wrong.append(f"{case.name}: expected {sorted(case.accepted_by)}, got {verdicts}; Java: {java_says}")
    assert not wrong, "\n".join(wrong)
    assert all(it.accepted_by != {SEEDLOG} for it in CASES), "Seedlog accepts a chain that both others refuse"
    differences = {(it.difference, it.accepted_by) for it in CASES if it.accepted_by not in (ALL, NOBODY)}
    unmatched = differences ^ set(documented().items())
    assert not unmatched, f"docs/security.md and the cases differ in {unmatched}"
    print(f"   {len(CASES)} certificate chains, with the {len(differences)} differences of the manual | held")
