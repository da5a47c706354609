"""Does each action by keyboard: first as a user who may only look, and then as a superuser.

Kafka's Java admin client and the audit log say what has happened.
"""
import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from harness import jvm
from harness.clients import open_transaction
from harness.process import bound, held, output, wait_until
from playwright.sync_api import Browser, Locator, expect
from shop import MARKUP, PASSWORD, Shop
from users import log_in
from viewer import Viewer

TABS_MAX = 400


class Action(NamedTuple):
    name: str
    page: str
    query: dict[str, str]
    button: str
    # The keys for each field, by its label. A field is emptied first, unless it is a checkbox or a list.
    fields: dict[str, str]
    right: str
    # A fact that the admin client gains, or loses if it begins with a minus.
    effect: str
    logged: str
    preview: str = ""


def confirm(name: str) -> dict[str, str]:
    return {"to confirm": name}


WORK, GROUP, CLUSTER = {"name": "work"}, {"id": MARKUP}, "ALTER on the cluster"
ACTIONS = [
    Action("create", "topics", {}, "Create a topic", {"Name": "new", "Partitions": "2", "Configs": "retention.ms=1d"},
           "CREATE on topic new", "config new retention.ms=86400000", "create topic new"),
    Action("configure", "topic", WORK | {"tab": "configs"}, "Edit retention.ms", {"Value": "2h"} | confirm("work"),
           "ALTER_CONFIGS on topic work", "config work retention.ms=7200000", "retention.ms=7200000"),
    Action("grow", "topic", WORK, "Add partitions", {"Partitions in all": "3"},
           "ALTER on topic work", "topic work partitions=3", "grow topic work to 3"),
    Action("reset", "group", GROUP, "Reset offsets", {"Move to": "The e"} | confirm(MARKUP), f"READ on group {MARKUP}",
           f"offset {MARKUP} work-0 10", "reset the offsets of group", "6 records will be skipped, and 0 records read"),
    Action("trim", "topic", WORK, "Trim", {"Delete before": "7"} | confirm("work"),
           "DELETE on topic work", "start work-0 7", "delete records of work", "7 records will be deleted"),
    Action("delete-group", "group", GROUP, "Delete", confirm(MARKUP),
           f"DELETE on group {MARKUP}", f"-group {MARKUP}", "delete group"),
    Action("abort", "transactions", {}, "Abort stuck", confirm("stuck"),
           "WRITE on transactional id stuck", "-transaction stuck Ongoing", "abort the transaction of stuck"),
    Action("delete-topic", "topic", {"name": "spare"}, "Delete", confirm("spare"),
           "DELETE on topic spare", "-topic spare partitions=1", "delete topic spare"),
    Action("add-user", "access", {}, "Add a user", {"Name": MARKUP, "Password": "secret", "Repeat it": "secret"},
           CLUSTER, f"user {MARKUP}", "set the SCRAM-SHA-256 password of"),
    Action("delete-user", "access", {}, "Delete user leaver", confirm("leaver"),
           CLUSTER, "-user leaver", "password of leaver"),
    Action("add-acl", "access", {}, "Add ACLs", {"User, or": "auditor", "Name": "inbox", "Write": " "},
           CLUSTER, "acl User:auditor WRITE inbox", "create ACL ALLOW User:auditor"),
    Action("delete-acl", "access", {}, "Delete the ACL of User:leaver on work", confirm("User:leaver"),
           CLUSTER, "-acl User:leaver READ work", "delete the ACLs that match ALLOW User:leaver"),
    Action("add-quota", "access", {}, "Add a quota", {"User, or": "ann", "Bytes a second": "1MiB"},
           "ALTER_CONFIGS on the cluster", "quota {user=ann} producer_byte_rate=1048576", "user=ann"),
    Action("delete-quota", "access", {}, "Delete producer_byte_rate of user leaver", confirm("producer_byte_rate"),
           "ALTER_CONFIGS on the cluster", "-quota {user=leaver} producer_byte_rate=1000", "user=leaver (delete"),
]


class Admin(NamedTuple):
    process: subprocess.Popen[str]

    def facts(self) -> set[str]:
        def ask() -> str | None:
            assert self.process.stdin and self.process.stdout
            print(file=self.process.stdin, flush=True)
            line: str = self.process.stdout.readline()
            assert line, "the admin client has ended"
            return None if line.startswith("failed: ") else line

        return set(wait_until("the cluster's state", ask).rstrip("\n").split("\t"))

    def sees(self, effect: str) -> bool:
        return (effect.removeprefix("-") in self.facts()) != effect.startswith("-")


@contextmanager
def admin_client(class_path: str, shop: Shop) -> Iterator[Admin]:
    argv = bound(jvm.java(class_path, "Describe", shop.admin_properties))
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield Admin(process)


def prepare(shop: Shop) -> None:
    run, password = shop.cluster.seedlog, str(shop.cluster.folder / "password")
    run("topic", "create", "work", "spare")
    output([shop.cluster.binary, "produce", "work", "-b", shop.cluster.addresses], "x\n" * 10)
    run("group", "reset", MARKUP, "--topic", "work", "--to", "4", "--execute")
    for user in ("auditor", "leaver"):
        run("user", "set", user, "--password-file", password)
    run("acl", "add", "--allow", "leaver", "--topic", "work", "--operation", "read")
    run("quota", "set", "--user", "leaver", "--producer-byte-rate", "1000")
    run("acl", "add", "--allow", "auditor", "--cluster", "--topic", "*", "--group", "*", "--transactional-id", "*",
        "--operation", "describe", "--operation", "describe-configs")


def reach(viewer: Viewer, target: Locator) -> None:
    """Moves the focus with the Tab key alone."""
    target.wait_for()
    for _ in range(TABS_MAX):
        if target.evaluate("(it) => it === document.activeElement"):
            return
        viewer.page.keyboard.press("Tab")
    raise AssertionError(f"the Tab key does not reach {target}")


def fill(viewer: Viewer, button: str, fields: dict[str, str]) -> Locator:
    """Opens a dialog, and types into its fields."""
    reach(viewer, viewer.page.get_by_role("button", name=button, exact=True))
    viewer.page.keyboard.press("Enter")
    dialog = viewer.page.get_by_role("dialog")
    for label, keys in fields.items():
        field = dialog.get_by_label(label).first
        reach(viewer, field)
        if field.evaluate("(it) => it.matches('input:not([type=checkbox]), textarea')"):
            viewer.page.keyboard.press("Control+a")
        viewer.page.keyboard.type(keys)
    return dialog


def attempt(viewer: Viewer, action: Action, has_picture: bool) -> Locator:
    viewer.open(action.page, **action.query)
    dialog = fill(viewer, action.button, action.fields)
    expect(dialog).to_contain_text(action.preview)
    if has_picture:
        viewer.check(f"dialog-{action.name}")
    reach(viewer, dialog.locator("button.primary"))
    viewer.page.keyboard.press("Enter")
    return dialog


def logged_in(browser: Browser, shop: Shop, user: str) -> Viewer:
    viewer = Viewer(browser, shop.urls[2].login)
    viewer.open("cluster")
    log_in(viewer, user, PASSWORD)
    viewer.sees("Brokers up")
    return viewer


def refused(browser: Browser, shop: Shop, admin: Admin) -> None:
    viewer = logged_in(browser, shop, "auditor")
    for action in ACTIONS:
        dialog = attempt(viewer, action, has_picture=False)
        expect(dialog.locator(".notice.bad")).to_contain_text(f"needs the right {action.right}")
        assert not admin.sees(action.effect), action.name
        if action.name == "trim":
            viewer.check("dialog-refused")
        viewer.page.keyboard.press("Escape")
        expect(viewer.page.get_by_role("button", name=action.button, exact=True)).to_be_focused()
    held(f"each of {len(ACTIONS)} actions is refused with the name of its right, and changes nothing")
    dialog = fill(viewer, "Check a right", {"User": "analyst", "Resource": "G", "Name": "billing-eu\n"})
    expect(dialog).to_contain_text("Denied. This ACL decides: DENY User:analyst from * to ALL on GROUP billing-")
    viewer.check("dialog-check")
    viewer.page.close()
    held("a check of a right names the ACL that decides it")


def audited(shop: Shop, words: str) -> bool:
    lines = (json.loads(it) for file in shop.cluster.folder.glob("audit-*") for it in file.read_text().splitlines())
    return any(it.get("result") == "ok" and it["principal"] == "User:admin" and it["client_id"] == "seedlog-http-admin"
               and words in it["message"] for it in lines)


def done(browser: Browser, shop: Shop, admin: Admin) -> None:
    viewer = logged_in(browser, shop, "admin")
    viewer.open("topic", name="spare")
    expect(fill(viewer, "Delete", confirm("spar\n"))).to_contain_text("Type the name exactly")
    viewer.page.keyboard.press("Escape")
    assert admin.sees("topic spare partitions=1")
    held("a destructive action does nothing without the name")

    def do(action: Action) -> None:
        expect(attempt(viewer, action, has_picture=True)).to_have_count(0)
        wait_until(f"the effect of {action.name}", lambda: admin.sees(action.effect))
        wait_until(f"the audit line of {action.name}", lambda: audited(shop, action.logged))

    for action in ACTIONS:
        do(action)
    viewer.sees(MARKUP)
    viewer.check("access-edited")
    viewer.page.close()
    held(f"each of {len(ACTIONS)} actions works by keyboard, is seen by Kafka's admin client, and is in the audit log")


def warned(viewer: Viewer, admin: Admin) -> None:
    viewer.open("access")
    fields = {"Permission": "D", "User, or": "analist", "Resource": "G", "Name": "team-*", "Read": " \n"}
    dialog = fill(viewer, "Add ACLs", fields)
    expect(dialog.locator(".notice.warn")).to_contain_text(["'analist': no user of this name", "'team-*': '*' is a"])
    expect(dialog.get_by_role("button", name="Close")).to_be_focused()
    viewer.check("dialog-warnings")
    viewer.page.keyboard.press("Enter")
    expect(dialog).to_have_count(0)
    wait_until("the ACL", lambda: admin.sees("acl User:analist READ team-*"))
    held("an ACL that may never match gets the warnings of `acl add`")


def last_superuser(viewer: Viewer, shop: Shop) -> None:
    dialog = fill(viewer, "Delete user admin", confirm("admin\n"))
    expect(dialog.locator(".notice.bad")).to_contain_text("is the last superuser with a password")
    assert "admin\t" in shop.cluster.seedlog("user", "ls")
    viewer.check("dialog-last-superuser")
    reach(viewer, dialog.get_by_label("Force the deletion"))
    viewer.page.keyboard.type(" \n")
    wait_until("the user is gone", lambda: "admin\t" not in shop.cluster.seedlog("user", "ls"))
    shop.cluster.seedlog("user", "set", "admin", "--password-file", str(shop.cluster.folder / "password"))
    held("the last superuser with a password is deleted only by force")


def run(browser: Browser, shop: Shop, class_path: str) -> None:
    prepare(shop)
    stuck = open_transaction(shop.cluster.addresses, "stuck", "scratch", [0], 600_000)
    with admin_client(class_path, shop) as admin:
        refused(browser, shop, admin)
        done(browser, shop, admin)
        viewer = logged_in(browser, shop, "admin")
        warned(viewer, admin)
    last_superuser(viewer, shop)
    viewer.page.close()
    del stuck
    shop.cluster.seedlog("topic", "rm", "new", "work")
