"""Certificate authorities, made with the openssl command."""
from pathlib import Path

from harness.process import output

NEW_KEY = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
VALID = ("-days", "2")
EXPIRED = ("-startdate", "20200101000000Z", "-enddate", "20200102000000Z")
# Only `openssl ca` can set a start in the past, and it needs this file.
CONFIG = """
[ca]
default_ca = own
[own]
database = {path}.index
serial = {path}.serial
new_certs_dir = {path.parent}
default_md = sha256
unique_subject = no
policy = names
x509_extensions = leaf
[names]
commonName = supplied
[leaf]
basicConstraints = CA:FALSE
subjectAltName = IP:127.0.0.1
"""


class Authority:
    """Writes its own certificate to `folder/NAME.pem`."""

    def __init__(self, folder: Path, name: str = "ca", common_name: str = "ca") -> None:
        self.path = folder / name
        self.certificate = f"{self.path}.pem"
        Path(f"{self.path}.config").write_text(CONFIG.format(path=self.path))
        Path(f"{self.path}.index").touch()
        output(["openssl", "req", "-x509", *NEW_KEY, *VALID, "-subj", f"/CN={common_name}",
                "-addext", "keyUsage=keyCertSign", "-keyout", f"{self.path}.key", "-out", self.certificate])

    def issue(self, name: str, common_name: str, validity: tuple[str, ...] = VALID) -> str:
        """Writes NAME.pem and NAME.key. Returns the path of a third file, which holds both."""
        path = self.path.parent / name
        output(["openssl", "req", "-new", *NEW_KEY, "-subj", f"/CN={common_name}",
                "-keyout", f"{path}.key", "-out", f"{path}.request"])
        output(["openssl", "ca", "-batch", "-notext", "-rand_serial", "-config", f"{self.path}.config", *validity,
                "-cert", self.certificate, "-keyfile", f"{self.path}.key",
                "-in", f"{path}.request", "-out", f"{path}.pem"])
        Path(f"{path}.both").write_text(Path(f"{path}.key").read_text() + Path(f"{path}.pem").read_text())
        return f"{path}.both"
