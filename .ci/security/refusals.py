"""Bad logins, and requests without a login. Each check also sends the good form, which the broker must accept."""
import base64
import json
import ssl
import time
from pathlib import Path

from admin import Admin
from certificates import EXPIRED, Authority
from harness.issuer import Issuer
from harness.process import get, wait_until
from harness.wire import API_VERSIONS, SASL_AUTHENTICATE, SASL_HANDSHAKE, Connection, header, trusting
from relay import Relay
from servers import MECHANISMS, PASSWORD, Seedlog, seedlog

SASL_AUTHENTICATION_FAILED = 58
PRODUCE = 0
USER = "alice"
WRONG_PASSWORD = "a-wrong-password-of-this-stage"
# People type their password into the wrong field.
UNKNOWN_USER = "a-password-in-place-of-a-name"


def connect(broker: Seedlog) -> Connection:
    return Connection(broker.ports.sasl_tls, trusting(broker.authority.certificate))


def accepted(broker: Seedlog, mechanism: str, secret: str) -> None:
    with connect(broker) as connection:
        answer = connection.log_in(mechanism, USER, secret)
        assert answer.error == 0 and connection.is_served(), f"{mechanism}: {answer}"


def refused(broker: Seedlog, mechanism: str, user: str, secret: str) -> str:
    """Returns the error's text."""
    with connect(broker) as connection:
        answer = connection.log_in(mechanism, user, secret)
        assert answer.error == SASL_AUTHENTICATION_FAILED and secret not in answer.text, f"{mechanism}: {answer}"
        assert connection.exchange(header(API_VERSIONS, 0)) is None, f"{mechanism}: the connection stays open"
        return answer.text


def passwords(broker: Seedlog) -> None:
    for mechanism in MECHANISMS:
        wrong = refused(broker, mechanism, USER, WRONG_PASSWORD)
        unknown = refused(broker, mechanism, UNKNOWN_USER, PASSWORD)
        assert wrong == unknown, f"{mechanism} shows whether a user exists: {wrong!r}, {unknown!r}"
        accepted(broker, mechanism, PASSWORD)
    print("   a wrong password and an unknown user get the same error, with each mechanism | held")


def certificates(broker: Seedlog) -> None:
    def alert(certificate: str | None, version: ssl.TLSVersion) -> str | None:
        context = trusting(broker.authority.certificate, certificate)
        context.maximum_version = version
        try:
            with Connection(broker.ports.mtls, context) as connection:
                # In TLS 1.3 the alert follows the client's handshake. A request would race with the broker's close.
                if certificate != good:
                    connection.receive()
                assert connection.is_served()
        except ssl.SSLError as error:
            return error.reason.partition("_ALERT_")[2] or error.reason
        return None

    good = broker.authority.issue("good", USER)
    cases = {
        broker.authority.issue("expired", USER, EXPIRED): "CERTIFICATE_EXPIRED",
        Authority(broker.folder, "foreign-ca", "foreign").issue("foreign", USER): "UNKNOWN_CA",
        # This authority has the name of the trusted one, so only the signature gives it away.
        Authority(broker.folder, "namesake-ca").issue("namesake", USER): "DECRYPT_ERROR",
        None: "CERTIFICATE_REQUIRED",
        good: None,
    }
    for version in ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3:
        for certificate, expected in cases.items():
            assert (got := alert(certificate, version)) == expected, f"{certificate}, {version.name}: {got}"
    print("   an expired, a foreign and a missing certificate get their alerts, in TLS 1.2 and 1.3 | held")


def tokens(broker: Seedlog) -> list[str]:
    """Returns the tokens that it has sent."""
    token = broker.issuer.token
    bad = {
        token(USER, exp=int(time.time()) - 3600): "expired",
        token(USER, aud="another"): "another audience",
        token(USER, iss="https://another.invalid"): "another issuer",
        token(USER, "none"): "no key for the token's kid and alg",
        token(USER, "HS256"): "no key for the token's kid and alg",
        token(USER, "PS256", kid="RS256"): "no key for the token's kid and alg",
        Issuer(broker.folder, "forger").token(USER): "signature is wrong",
    }
    for secret, reason in bad.items():
        assert reason in (text := refused(broker, "OAUTHBEARER", USER, secret)), f"{text!r} lacks {reason!r}"
    good = [token(USER), token(USER, "PS256", kid="PS256")]
    for secret in good:
        accepted(broker, "OAUTHBEARER", secret)
    print(f"   {len(bad)} bad tokens are refused, each for its own reason | held")
    return [*bad, *good]


def requests_before_a_login(broker: Seedlog, relay: Relay) -> None:
    with connect(broker) as connection:
        served = connection.versions()
    keys = sorted(set(range(128)) - {API_VERSIONS, SASL_HANDSHAKE, SASL_AUTHENTICATE})
    for key in keys:
        request = header(key, 0)
        if key in served:
            request = relay.encode(key, served[key][1], {"acks": -1} if key == PRODUCE else {})
            with connect(broker) as connection:
                assert connection.log_in("PLAIN", USER, PASSWORD).error == 0
                assert connection.exchange(request) is not None, f"API key {key} is not served after a login"
        with connect(broker) as connection:
            assert connection.exchange(request) is None, f"API key {key} is served without a login"
        with connect(broker) as connection:
            connection.handshake("SCRAM-SHA-512")
            assert connection.authenticate(f"n,,n={USER},r=nonce").error == 0
            assert connection.exchange(request) is None, f"API key {key} is served in the middle of a login"
    with connect(broker) as connection:
        assert connection.exchange(relay.encode(SASL_AUTHENTICATE, 1, {})) is None or not connection.is_served()
    count = len(served.keys() & keys)
    assert count > 30, served
    print(f"   {count} served and {len(keys) - count} other API keys close a connection without a login | held")


def no_secret_is_shown(broker: Seedlog, sent_tokens: list[str]) -> None:
    def has_last_login() -> bool:
        lines = (broker.folder / "audit.log").read_text().split("\n")[:-1]
        return any(json.loads(it).get("principal") == "User:last" for it in lines)

    with connect(broker) as connection:
        assert connection.log_in("OAUTHBEARER", "last", broker.issuer.token("last")).error == 0
    wait_until("the last login in the audit log", has_last_login)
    texts = {it.name: it.read_text() for it in (broker.server.log, broker.server.out, broker.folder / "audit.log")}
    texts["the metrics"] = get(f"http://127.0.0.1:{broker.ports.metrics}/metrics")
    assert all(texts.values()) and "login_failed" in texts["audit.log"]
    secrets = [PASSWORD, WRONG_PASSWORD, UNKNOWN_USER]
    secrets += [part for token in sent_tokens for part in token.split(".")[1:] if part]
    for secret in secrets:
        data = secret.encode()
        # Rust's Debug prints bytes as a list of numbers.
        forms = secret, data.hex(), base64.b64encode(data).decode()[:-4], str(list(data))[1:-1]
        for name, text in texts.items():
            assert not any(form in text for form in forms), f"{name} has {secret}"
    print(f"   none of {len(secrets)} secrets is in the log at its finest level, the audit log or the metrics | held")


def refuse(binary: str, folder: Path, has_jvm: bool = True) -> None:
    options = ["--log-level=debug", f"--audit-log={folder}/audit.log"]
    with seedlog(binary, folder, *options) as broker:
        with Admin(broker.ports.sasl) as admin:
            admin.add_user(USER, [])
        with Connection(broker.ports.sasl_tls) as before_tls, connect(broker) as after_tls:
            passwords(broker)
            certificates(broker)
            sent_tokens = tokens(broker)
            if has_jvm:
                with Relay(broker.ports.sasl) as relay:
                    requests_before_a_login(broker, relay)
            no_secret_is_shown(broker, sent_tokens)
            # The sockets time out long before connections.max.idle.ms.
            assert before_tls.socket.recv(1) == after_tls.socket.recv(1) == b""
        print("   the broker closes connections that stay silent before and after their TLS handshake | held")
