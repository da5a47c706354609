"""An issuer of JSON Web Tokens. The openssl command makes its RSA key and its signatures."""
import base64
import hmac
import json
import subprocess
import time
from pathlib import Path

from harness.process import output

ISSUER, AUDIENCE = "https://issuer.invalid", "seedlog"
PADDINGS = {"RS256": [], "PS256": ["-sigopt", "rsa_padding_mode:pss", "-sigopt", "rsa_pss_saltlen:digest"]}


def base64url(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class Issuer:
    """Publishes its key in the file `jwks`, once for each algorithm, with the algorithm as the key's id."""

    def __init__(self, folder: Path, name: str = "issuer") -> None:
        self.key, self.jwks = f"{folder}/{name}.key", folder / f"{name}.jwks"
        output(["openssl", "genrsa", "-out", self.key, "2048"])
        modulus = bytes.fromhex(output(["openssl", "rsa", "-in", self.key, "-noout", "-modulus"]).partition("=")[2])
        keys = [{"kty": "RSA", "kid": it, "alg": it, "n": base64url(modulus), "e": "AQAB"} for it in PADDINGS]
        self.jwks.write_text(json.dumps({"keys": keys}))
        # With these a broker accepts the tokens.
        self.options = [f"--oauth-jwks-file={self.jwks}", f"--oauth-issuer={ISSUER}", f"--oauth-audience={AUDIENCE}"]

    def sign(self, algorithm: str, message: bytes) -> bytes:
        if algorithm == "none":
            return b""
        if algorithm == "HS256":
            # A broker that lets the token choose the algorithm would take its public key for the shared secret.
            return hmac.digest(output(["openssl", "rsa", "-in", self.key, "-pubout"]).encode(), message, "sha256")
        command = ["openssl", "dgst", "-sha256", *PADDINGS[algorithm], "-sign", self.key]
        return subprocess.check_output(command, input=message)

    def token(self, user: str, algorithm: str = "RS256", kid: str = "RS256", **changes: object) -> str:
        now = int(time.time())
        claims = {"sub": user, "iss": ISSUER, "aud": AUDIENCE, "iat": now - 7200, "exp": now + 7200, **changes}
        message = ".".join(base64url(json.dumps(it).encode()) for it in ({"alg": algorithm, "kid": kid}, claims))
        return f"{message}.{base64url(self.sign(algorithm, message.encode()))}"
