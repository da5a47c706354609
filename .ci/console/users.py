"""Logs in to the console, as a superuser and as a user with one right."""
from harness.process import held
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
    stored = viewer.page.evaluate("localStorage.length + sessionStorage.length + document.cookie.length")
    assert stored == 0, "the browser has stored something"
    viewer.press("Log out")
    held("a login with a password, which the browser does not store; users, ACLs and quotas")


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
    viewer.sees("not authorized")
    viewer.check("denied-send")
    held("a login with a token; a user with one right sees one topic, and the rest as denied")


def run(browser: Browser, shop: Shop) -> None:
    viewer = Viewer(browser, shop.urls[2].login)
    superuser(viewer)
    analyst(viewer, shop.issuer.token("analyst"))
    viewer.page.close()
