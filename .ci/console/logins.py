"""Acts with each kind of login: a password that changes, a token that expires, and a certificate."""
import time
from pathlib import Path

from desk import PASSWORD, confirm
from harness.broker import Broker, server
from harness.issuer import Issuer
from harness.process import free_port, held, output
from playwright.sync_api import Browser, Error, expect
from users import log_in
from viewer import Viewer, chromium


def certify(folder: Path, name: str, subject: str, *extensions: str) -> None:
    signer = [] if name == "ca" else ["-CA", f"{folder}/ca.pem", "-CAkey", f"{folder}/ca.key"]
    output(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", "-subj", subject, *signer,
            "-keyout", f"{folder}/{name}.key", "-out", f"{folder}/{name}.pem",
            *(word for it in extensions for word in ("-addext", it))])


def acts(viewer: Viewer, broker: Broker, principal: str, topic: str) -> None:
    """Creates a topic, sends a record to its tail after a reload, and deletes it."""
    expect(viewer.figure("You are")).to_have_text(principal)
    viewer.open("topics")
    viewer.press("Create a topic")
    viewer.page.get_by_role("dialog").get_by_label("Name").fill(topic)
    viewer.press("Create")
    viewer.page.get_by_role("link", name="Live tail").click()
    viewer.page.reload()
    expect(viewer.page.locator(".controls .badge")).to_have_text("Live")
    viewer.press("Send a record")
    viewer.page.locator("[name=value]").fill("hello")
    viewer.press("Send")
    expect(viewer.values).to_have_text(["hello"])
    viewer.press("Delete")
    confirm(viewer.page.get_by_role("dialog"), topic)
    expect(viewer.page.locator(".toast")).to_have_text(f"Deleted topic {topic}")
    lines = broker.log.read_text().splitlines()
    assert any(f"delete topic {topic}" in it and principal in it for it in lines), lines
    viewer.check(f"login-{topic}")


def own_password(viewer: Viewer, broker: Broker) -> None:
    broker.seedlog("user", "set", "ann", text=PASSWORD)
    viewer.open("access")
    log_in(viewer, "ann", PASSWORD)
    viewer.press("Change the password of ann")
    former = viewer.page.evaluate("sessionStorage.token")
    for label in ("Password", "Repeat it"):
        viewer.page.get_by_role("dialog").get_by_label(label).fill("second")
    viewer.press("Save")
    expect(viewer.page.locator(".toast")).to_have_text("Set the password of ann")
    assert viewer.page.evaluate("sessionStorage.token") != former
    acts(viewer, broker, "User:ann", "password")
    broker.seedlog("user", "set", "ann", text="third")
    expect(viewer.page.locator(".login .notice")).to_have_text("The login has ended")
    held("a viewer who changes the own password stays logged in; another change ends the login, and blames no password")


def token(viewer: Viewer, broker: Broker, issuer: Issuer) -> None:
    def log_in_with(text: str) -> None:
        viewer.page.get_by_label("Token").fill(text)
        viewer.press("Log in")

    viewer.open("access")
    log_in_with(issuer.token("bob", exp=int(time.time()) - 3600))
    expect(viewer.page.locator(".login .notice")).to_contain_text("expired")
    log_in_with(issuer.token("bob"))
    acts(viewer, broker, "User:bob", "token")
    viewer.press("Log out")
    log_in_with(issuer.token("bob", exp=int(time.time()) + 15))
    expect(viewer.page.locator("header.top")).to_contain_text("User:bob")
    expect(viewer.page.locator(".login .notice")).to_have_text("The login has ended")
    held("a listener that takes only tokens asks for one; its user acts, and the login ends when the token expires")


def certificate(browser: Browser, broker: Broker, url: str, folder: Path) -> None:
    try:
        Viewer(browser, url, ignore_https_errors=True).open("access")
    except Error:
        pass
    else:
        raise AssertionError("the console opens without a certificate")
    own = {"origin": url, "certPath": folder / "cy.pem", "keyPath": folder / "cy.key"}
    viewer = Viewer(browser, url, ignore_https_errors=True, client_certificates=[own])
    viewer.open("access")
    acts(viewer, broker, "User:CN=cy", "certificate")
    expect(viewer.page.get_by_role("button", name="Log out")).to_have_count(0)
    held("a certificate logs its user in without a form, and that user acts")


def run(binary: str, folder: Path) -> None:
    certify(folder, "ca", "/CN=authority")
    certify(folder, "broker", "/CN=broker", "basicConstraints=CA:FALSE", "subjectAltName=IP:127.0.0.1")
    certify(folder, "cy", "/CN=cy", "basicConstraints=CA:FALSE")
    issuer = Issuer(folder)
    address, plain, bearer, mutual = (f"127.0.0.1:{free_port()}" for _ in range(4))
    options = [f"--listen={address}", "--shards=1", *issuer.options,
               f"--tls-cert={folder}/broker.pem", f"--tls-key={folder}/broker.key", f"--tls-client-ca={folder}/ca.pem",
               f"--listener=plain://{plain}?http&console&admin&sasl=PLAIN",
               f"--listener=bearer://{bearer}?http&console&admin&sasl=OAUTHBEARER",
               f"--listener=https://{mutual}?mtls&console&admin"]
    with server(binary, folder, address, *options) as broker, chromium() as browser:
        viewer = Viewer(browser, f"http://{plain}")
        with viewer.shown_on_failure():
            own_password(viewer, broker)
        viewer = Viewer(browser, f"http://{bearer}")
        with viewer.shown_on_failure():
            token(viewer, broker, issuer)
        certificate(browser, broker, f"https://{mutual}", folder)
