"""Logs in to the console, as a superuser and as a user with one right."""
import time
from base64 import urlsafe_b64decode

from harness.process import held, wait_until
from playwright.sync_api import Browser, expect
from shop import PASSWORD, Shop
from viewer import Viewer


def log_in(viewer: Viewer, user: str, password: str) -> None:
    viewer.page.get_by_label("User").fill(user)
    viewer.page.get_by_label("Password").fill(password)
    viewer.page.keyboard.press("Enter")


def superuser(viewer: Viewer) -> None:
    assert viewer.page.request.get(f"{viewer.url}/ui/api/cluster").status == 401
    viewer.open("access")
    log_in(viewer, "admin", "wrong")
    expect(viewer.page.locator(".notice.bad")).to_be_visible()
    viewer.check("login")
    log_in(viewer, "admin", PASSWORD)
    expect(viewer.figure("You are")).to_have_text("User:admin")
    expect(viewer.figure("Authorizer")).to_have_text("Enforce")
    expect(viewer.card("Users").locator("td:first-child")).to_have_text(["admin", "analyst"])
    expect(viewer.row("topic orders")).to_contain_text("User:analyst")
    expect(viewer.card("Quotas")).to_contain_text("10.0 MiB/s")
    viewer.check("access")
    viewer.page.reload()
    expect(viewer.figure("You are")).to_have_text("User:admin")
    stored = viewer.page.evaluate("[{...sessionStorage}, localStorage.length + document.cookie.length]")
    token = stored[0]["token"]
    assert stored == [{"token": token}, 0] and len(urlsafe_b64decode(token + "=")) == 32, stored
    login = {"Authorization": f"Console {token}"}
    assert viewer.page.request.get(f"{viewer.url}/brokers", headers=login).status == 200
    viewer.press("Log out")
    viewer.sees("Log in to Seedlog")
    assert viewer.page.request.get(f"{viewer.url}/brokers", headers=login).status == 401
    held("a login survives a reload by a token that a logout ends; users, ACLs and quotas")


def ended_login(viewer: Viewer) -> None:
    """A token that is revoked behind the tab's back stands for one whose 8 hours are over."""
    log_in(viewer, "admin", PASSWORD)
    expect(viewer.figure("You are")).to_have_text("User:admin")
    login = {"Authorization": f"Console {viewer.page.evaluate('sessionStorage.token')}"}
    assert viewer.page.request.delete(f"{viewer.url}/ui/api/token", headers=login).status == 204
    viewer.sees("The login has ended")
    held("a login ends with its token, also in a tab that was never reloaded")


def restored_tab(viewer: Viewer) -> None:
    """Headless Chromium restores no tab. A later visit in the same tab finds the same storage."""
    log_in(viewer, "admin", PASSWORD)
    expect(viewer.figure("You are")).to_have_text("User:admin")
    viewer.page.goto(f"{viewer.url}/health")
    assert viewer.page.evaluate("sessionStorage.token")
    left_at = time.monotonic()
    wait_until("more time has passed than in a reload", lambda: time.monotonic() > left_at + 1.5)
    viewer.open("access")
    viewer.sees("Log in to Seedlog")
    assert viewer.page.evaluate("sessionStorage.length") == 0
    held("a tab that gets its storage back asks for a login")


def analyst(viewer: Viewer, token: str) -> None:
    viewer.press("Use a token")
    viewer.page.get_by_label("Token").fill(token)
    viewer.press("Log in")
    expect(viewer.figure("You are")).to_have_text("User:analyst")
    for title in ("ACLs", "Users", "Quotas"):
        expect(viewer.card(title)).to_contain_text("Denied")
    viewer.open("cluster")
    expect(viewer.card("Metadata quorum")).to_contain_text("Denied")
    expect(viewer.page.locator(".map tbody th > a")).to_have_text(["orders"])
    viewer.check("denied")
    viewer.open("groups")
    viewer.sees("There are no groups that you may see")
    for name, query in (("group", {"id": "billing"}), ("topic", {"name": "clicks"})):
        viewer.open(name, **query)
        expect(viewer.page.locator("h1")).to_have_text(list(query.values()))
        expect(viewer.page.locator(".failure")).to_contain_text("Denied")
    viewer.open("topic", name="orders", tab="tail")
    viewer.page.locator("summary").first.wait_for()
    viewer.press("Send a record")
    viewer.press("Send")
    viewer.sees("needs the right WRITE on topic orders")
    viewer.check("denied-send")
    held("a login with a token; a user with one right sees one topic, and the rest as denied")


def run(browser: Browser, shop: Shop) -> None:
    viewer = Viewer(browser, shop.urls[2].login)
    superuser(viewer)
    ended_login(viewer)
    restored_tab(viewer)
    analyst(viewer, shop.issuer.token("analyst"))
    viewer.page.close()
