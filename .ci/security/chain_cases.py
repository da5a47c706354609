"""The certificate chains that chains.py compares, and who must accept each."""
from typing import NamedTuple

from certificates import EXPIRED, VALID

SEEDLOG, OPENSSL, JAVA = "Seedlog", "OpenSSL", "Java"
ALL = frozenset({SEEDLOG, OPENSSL, JAVA})
NOBODY: frozenset[str] = frozenset()
ONLY_OPENSSL, ONLY_JAVA = frozenset({OPENSSL}), frozenset({JAVA})
NOT_SEEDLOG, NOT_OPENSSL, NOT_JAVA = ALL - {SEEDLOG}, ALL - {OPENSSL}, ALL - {JAVA}

P256 = ("ec", "-pkeyopt", "ec_paramgen_curve:P-256")
FUTURE = ("-startdate", "20990101000000Z", "-enddate", "20990102000000Z")
CA = "basicConstraints=critical,CA:TRUE\n"
LEAF = "basicConstraints=CA:FALSE\n"
HOST = "subjectAltName=DNS:localhost,IP:127.0.0.1\n"
SHOP = "nameConstraints=critical,permitted;DNS:shop.test,permitted;email:shop.test\n"


class Certificate(NamedTuple):
    """Without extensions it has version 1, and without an issuer it signs itself."""

    subject: str
    extensions: str
    issuer: Certificate | None = None
    validity: tuple[str, ...] = VALID
    key: tuple[str, ...] = P256
    digest: str = "sha256"
    # Certificates with the same subject, key type and number share their key.
    key_number: int = 0

    def issuers(self) -> list[Certificate]:
        return [self.issuer, *self.issuer.issuers()] if self.issuer else []


class Case(NamedTuple):
    name: str
    own: Certificate
    accepted_by: frozenset[str]
    # Where the three disagree: the first cell of the row in docs/security.md.
    difference: str = ""
    # The default is the last issuer.
    trusted: Certificate | None = None
    # Makes `own` a server's certificate, which the client reaches by this name.
    host: str = ""
    sends_root: bool = False

    def anchor(self) -> Certificate:
        return self.trusted or [self.own, *self.own.issuers()][-1]

    def intermediates(self) -> list[Certificate]:
        return self.own.issuers()[:None if self.sends_root else -1]


ROOT = Certificate("CN=root", CA + "keyUsage=critical,keyCertSign")
GOOD_CLIENT = Certificate("CN=alice", LEAF, ROOT)
GOOD_SERVER = Certificate("CN=broker", LEAF + HOST, ROOT)


def root(extensions: str, validity: tuple[str, ...] = VALID) -> Certificate:
    return Certificate("CN=root", extensions, validity=validity)


def intermediate(extensions: str, issuer: Certificate = ROOT) -> Certificate:
    return Certificate(f"CN=intermediate {len(issuer.issuers())}", extensions, issuer)


def client(extensions: str = LEAF, issuer: Certificate | None = ROOT, subject: str = "CN=alice") -> Certificate:
    return Certificate(subject, extensions, issuer)


def admin(issuer: Certificate, extensions: str = LEAF) -> Certificate:
    return Certificate("CN=admin", extensions, issuer)


def server(name: str, extensions: str, accepted_by: frozenset[str], issuer: Certificate | None = ROOT,
           difference: str = "") -> Case:
    return Case(name, Certificate("CN=localhost", extensions, issuer), accepted_by, difference, host="localhost")


GUEST = client(LEAF, None, "CN=guest")
SIGNED_GUEST = client(LEAF, ROOT, "CN=guest")
OLD_GUEST = client("", ROOT, "CN=guest")
CONSTRAINED = intermediate(CA + SHOP)

ALGORITHMS = "P-521, RSA below 2048 bits, SHA-1, or ECDSA with SHA-512"
TRUSTED_ROOT = ("A trusted authority that has expired, or whose path length, extendedKeyUsage or critical extension "
                "forbids the chain")
KEY_USAGE = "A keyUsage with only keyAgreement, or in a broker's certificate only keyEncipherment"
UNFIT = "A certificate that is itself trusted, and has expired or is for another purpose"
VERSION_1 = "Version 1 below an intermediate that is not in the trusted file"
ONLY_CN = "A broker's certificate without subjectAltName that is not itself trusted"

ISSUERS = [
    Case("a client of a root", GOOD_CLIENT, ALL),
    Case("a client of an intermediate", client(LEAF, intermediate(CA)), ALL),
    Case("a trusted intermediate", client(LEAF, intermediate(CA)), ALL, trusted=intermediate(CA)),
    Case("an unknown root", client(LEAF, Certificate("CN=other", CA)), NOBODY, trusted=ROOT),
    Case("a forged root", client(LEAF, ROOT._replace(key_number=1)), NOBODY, trusted=ROOT),
    Case("a trusted client signs", admin(GUEST), NOBODY),
    Case("a trusted client signs version 1", admin(GUEST, ""), NOBODY),
    Case("a trusted client as keytool makes it signs", admin(client("subjectKeyIdentifier=hash", None)), NOBODY),
    Case("a trusted client of a root signs", admin(SIGNED_GUEST), NOBODY, trusted=SIGNED_GUEST),
    Case("a trusted client signs an intermediate", admin(intermediate(CA, GUEST)), NOBODY),
    Case("a client of a root signs", admin(SIGNED_GUEST), NOBODY),
    Case("a root without keyCertSign", admin(root(CA + "keyUsage=cRLSign")), NOBODY),
    Case("a root without keyCertSign signs version 1", admin(root(CA + "keyUsage=cRLSign"), ""), NOBODY),
    Case("an intermediate without keyCertSign", admin(intermediate(CA + "keyUsage=cRLSign")), NOBODY),
    Case("a root with only keyCertSign", admin(root("keyUsage=keyCertSign")), ONLY_OPENSSL,
         "A trusted issuer with keyCertSign, but without CA:TRUE"),
    Case("an expired intermediate", client(LEAF, intermediate(CA)._replace(validity=EXPIRED)), NOBODY),
    Case("too long a path", client(LEAF, intermediate(CA, intermediate(f"{CA.strip()},pathlen:0"))), NOBODY),
    Case("an expired root", client(LEAF, root(CA, EXPIRED)), NOT_OPENSSL, TRUSTED_ROOT),
    Case("too long a path for the root", client(LEAF, intermediate(CA, root(f"{CA.strip()},pathlen:0"))), NOT_OPENSSL,
         TRUSTED_ROOT),
    Case("a root for servers", client(LEAF, root(CA + "extendedKeyUsage=serverAuth")), NOT_OPENSSL, TRUSTED_ROOT),
    Case("a root with an unknown critical extension", client(LEAF, root(CA + "1.2.3=critical,DER:0500")), NOT_OPENSSL,
         TRUSTED_ROOT),
    Case("a renewed root", GOOD_CLIENT, ALL, trusted=root(CA)),
    Case("a renewed root with another key id", GOOD_CLIENT, NOBODY, trusted=root(CA + "subjectKeyIdentifier=0102")),
    Case("a renewed root, and the old one is sent", GOOD_CLIENT, ALL, trusted=root(CA), sends_root=True),
    Case("a renewed root with another key id, and the old one is sent", GOOD_CLIENT, NOBODY,
         trusted=root(CA + "subjectKeyIdentifier=0102"), sends_root=True),
    Case("a trusted client signs, and is sent", admin(GUEST), NOBODY, sends_root=True),
    Case("a client that names its root's serial", client("authorityKeyIdentifier=keyid,issuer:always"), ALL),
    Case("a renewed root with another serial", client("authorityKeyIdentifier=keyid,issuer:always"), NOBODY,
         trusted=root(CA)),
]

VERSIONS = [
    Case("version 1", client(""), ALL),
    Case("version 1 with RSA", client("", ROOT._replace(key=("rsa:2048",)))._replace(key=("rsa:2048",)), ALL),
    Case("version 1, expired", client("")._replace(validity=EXPIRED), NOBODY),
    Case("version 1, not valid yet", client("")._replace(validity=FUTURE), NOBODY),
    Case("version 1 of a forged root", client("", ROOT._replace(key_number=1)), NOBODY, trusted=ROOT),
    Case("version 1 of an intermediate", client("", intermediate(CA)), NOT_SEEDLOG, VERSION_1),
    Case("a root of version 1", client(LEAF, root("")), ALL),
    Case("version 1 of a root of version 1", client("", root("")), ALL),
    Case("an expired root of version 1", client(LEAF, root("", EXPIRED)), NOT_OPENSSL, TRUSTED_ROOT),
    Case("an intermediate of version 1", admin(OLD_GUEST), NOBODY),
    Case("a trusted intermediate of version 1", admin(OLD_GUEST), NOT_OPENSSL,
         "A trusted issuer of version 1 that is not self-signed", OLD_GUEST),
]

OWN = [
    Case("expired", GOOD_CLIENT._replace(validity=EXPIRED), NOBODY),
    Case("not valid yet", GOOD_CLIENT._replace(validity=FUTURE), NOBODY),
    Case("trusted itself", GUEST, ALL),
    Case("trusted itself, of a root", SIGNED_GUEST, ALL, trusted=SIGNED_GUEST),
    Case("trusted itself, with CA:TRUE", client(CA, None), ALL),
    Case("trusted itself, of version 1", client("", None), ALL),
    Case("trusted itself, and expired", GUEST._replace(validity=EXPIRED), ONLY_JAVA, UNFIT),
    Case("trusted itself, and for servers", client("extendedKeyUsage=serverAuth", None), ONLY_JAVA, UNFIT),
    Case("trusted itself, and only for encryption", client("keyUsage=keyEncipherment", None), NOT_OPENSSL,
         "A certificate that is itself trusted, with any keyUsage or nsCertType"),
    Case("CA:TRUE, of a root", client(CA), NOT_SEEDLOG, "CA:TRUE in a certificate that is not itself trusted"),
    Case("for signatures and clients", client("keyUsage=critical,digitalSignature\nextendedKeyUsage=clientAuth"), ALL),
    Case("only for encryption", client("keyUsage=keyEncipherment"), NOBODY),
    Case("only for key agreement", client("keyUsage=keyAgreement"), ONLY_OPENSSL, KEY_USAGE),
    Case("for servers", client("extendedKeyUsage=serverAuth"), NOBODY),
    Case("for any purpose", client("extendedKeyUsage=anyExtendedKeyUsage"), ONLY_JAVA,
         "An extendedKeyUsage with only anyExtendedKeyUsage"),
    Case("an intermediate for servers", client(LEAF, intermediate(CA + "extendedKeyUsage=serverAuth")), ONLY_JAVA,
         "An intermediate whose extendedKeyUsage lacks the purpose"),
    Case("Netscape's client", client("nsCertType=client"), ALL),
    Case("Netscape's server", client("nsCertType=server"), NOBODY),
    Case("Ed25519", GOOD_CLIENT._replace(key=("ed25519",)), ALL),
    Case("P-521", GOOD_CLIENT._replace(key=("ec", "-pkeyopt", "ec_paramgen_curve:P-521")), NOT_SEEDLOG, ALGORITHMS),
    Case("RSA of 1024 bits", GOOD_CLIENT._replace(key=("rsa:1024",)), NOT_SEEDLOG, ALGORITHMS),
    Case("ECDSA with SHA-512", GOOD_CLIENT._replace(digest="sha512"), NOT_SEEDLOG, ALGORITHMS),
    Case("SHA-1", GOOD_CLIENT._replace(digest="sha1"), NOT_SEEDLOG, ALGORITHMS),
]

EXTENSIONS = [
    Case("an unknown extension", client("1.2.3=DER:0500"), ALL),
    Case("an unknown critical extension", client("1.2.3=critical,DER:0500"), NOBODY),
    Case("critical timestamps of transparency", client("1.3.6.1.4.1.11129.2.4.2=critical,DER:04020000"), NOBODY),
    Case("critical distribution points", client("crlDistributionPoints=critical,URI:http://shop.test/list"),
         NOT_JAVA, "Critical cRLDistributionPoints"),
    Case("policies", client("certificatePolicies=1.2.3"), ALL),
    Case("critical policies", client("certificatePolicies=critical,1.2.3"), NOT_SEEDLOG,
         "Critical certificatePolicies"),
    Case("a required policy is absent", client(LEAF, intermediate(CA + "policyConstraints=requireExplicitPolicy:0")),
         NOT_JAVA, "A chain without the policy that policyConstraints require, if those are not critical"),
    Case("a name within the constraints", client("subjectAltName=DNS:a.shop.test", CONSTRAINED, "CN=a.bank.test"), ALL),
    Case("a name outside the constraints", client("subjectAltName=DNS:a.bank.test", CONSTRAINED), NOBODY),
    Case("a CN within the constraints", client(LEAF, CONSTRAINED, "CN=a.shop.test"), ALL),
    Case("a CN outside the constraints", client(LEAF, CONSTRAINED, "CN=a.bank.test"), NOBODY),
    Case("a CN without a dot", client(LEAF, CONSTRAINED), NOT_JAVA,
         "A CN without a dot below constraints on host names"),
    Case("an address within the constraints", client(LEAF, CONSTRAINED, "CN=shop.test/emailAddress=a@shop.test"), ALL),
    Case("an address outside the constraints", client(LEAF, CONSTRAINED, "CN=shop.test/emailAddress=a@bank.test"),
         NOBODY),
    Case("a name outside a root's constraints", client("subjectAltName=DNS:a.bank.test", root(CA + SHOP)), ONLY_JAVA,
         "A subjectAltName outside the constraints of a trusted authority"),
    Case("a CN outside a root's constraints", client(LEAF, root(CA + SHOP), "CN=a.bank.test"), NOT_OPENSSL,
         "A subject outside the constraints of a trusted authority"),
    Case("version 1 of a root with constraints", client("", root(CA + SHOP)), NOT_SEEDLOG,
         "Version 1 below name constraints"),
    Case("constraints on subjects",
         client(LEAF, intermediate(CA + "nameConstraints=permitted;dirName:own\n[own]\nCN=alice")),
         NOT_SEEDLOG, "Name constraints of the type directoryName"),
]

SERVERS = [
    server("a server of a root", HOST, ALL),
    server("a server of an intermediate", HOST, ALL, intermediate(CA)),
    server("a server that is trusted itself", HOST, ALL, None),
    server("a server that a trusted client has signed", HOST, NOBODY, GUEST),
    server("a server of an intermediate without keyCertSign", HOST, NOBODY, intermediate(CA + "keyUsage=cRLSign")),
    server("a server with another name", "subjectAltName=DNS:shop.test", NOBODY),
    server("a server with a client's certificate", HOST + "extendedKeyUsage=clientAuth", NOBODY),
    server("a server that is Netscape's client", HOST + "nsCertType=client", NOBODY),
    server("a server that may only sign lists", HOST + "keyUsage=cRLSign", NOBODY),
    server("a server only for encryption", HOST + "keyUsage=keyEncipherment", ONLY_OPENSSL, difference=KEY_USAGE),
    # Python shows no malformed certificate, so only a broker can.
    server("a malformed critical keyUsage", HOST + "2.5.29.15=critical,DER:0500", NOBODY),
    server("a malformed keyUsage", HOST + "2.5.29.15=DER:0500", NOT_OPENSSL,
           difference="A malformed extension that is not critical"),
    server("a server with only a CN", LEAF, NOT_SEEDLOG, difference=ONLY_CN),
    server("a server with only a CN that is trusted itself", LEAF, ALL, None),
    Case("an expired server", GOOD_SERVER._replace(validity=EXPIRED), NOBODY, host="localhost"),
    Case("a server by its address", GOOD_SERVER, ALL, host="127.0.0.1"),
    Case("a server with its address in the CN", Certificate("CN=127.0.0.1", LEAF), NOBODY, host="127.0.0.1"),
]

CASES = [*ISSUERS, *VERSIONS, *OWN, *EXTENSIONS, *SERVERS]
