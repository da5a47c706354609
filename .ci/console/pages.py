"""Walks the console's pages while the cluster is healthy, and then while its brokers die."""
import re
import signal
import time
from contextlib import closing

from harness.clients import open_transaction
from harness.process import held, wait_until
from playwright.sync_api import expect
from shop import ARCHIVED, HOSTILE, MARKUP, SHOWN, TOPICS, Shop
from viewer import Viewer

POSITIVE = re.compile(r"^[1-9]")
# A line through three samples or more.
CURVE = re.compile(r"L.*L")


def cluster(viewer: Viewer, shop: Shop) -> None:
    viewer.page.goto(viewer.url)
    expect(viewer.page).to_have_url(f"{viewer.url}/ui/")
    expect(viewer.figure("Health")).to_have_text("Healthy")
    expect(viewer.card("Metadata quorum").get_by_text("Controller")).to_have_count(1)
    clicks = viewer.row("clicks")
    expect(clicks.locator(".leader")).to_have_count(TOPICS["clicks"])
    expect(clicks.locator(".follower")).to_have_count(2 * TOPICS["clicks"])
    leader = shop.cluster.leader("inbox")
    expect(viewer.row("inbox").locator("td").nth(leader - 1).locator(".leader")).to_have_count(1)
    viewer.check("cluster")
    assert viewer.page.request.get(f"{shop.urls[1].bare}/ui/").status == 404
    assert viewer.page.request.get(f"{shop.urls[1].bare}/ui/api/cluster").status == 404
    held("the cluster's brokers, quorum and map; no console on a listener without the option")
    viewer.check_policy()
    held("the CSP blocks a script in the page, and the stage notices that")


def broker(viewer: Viewer, _shop: Shop) -> None:
    viewer.open("cluster")
    viewer.card("Brokers").get_by_role("link", name="Broker 3").first.press("Enter")
    expect(viewer.figure("Connections")).to_have_text(POSITIVE)
    expect(viewer.figure("Free")).to_have_text(POSITIVE)
    expect(viewer.card("Connections by address")).to_contain_text("127.0.0.1")
    expect(viewer.card("Largest topics")).to_contain_text("orders")
    viewer.page.locator("[name=filter]").fill("node.id")
    expect(viewer.row("node.id").locator("td").nth(1)).to_have_text("3")
    viewer.check("broker")
    held("the settings, disk and connections of another broker than the console's")


def topics(viewer: Viewer, _shop: Shop) -> None:
    viewer.open("topics")
    expect(viewer.row("archive").locator("td").nth(4)).to_have_text(str(ARCHIVED))
    expect(viewer.row("orders").locator("td").nth(6)).to_have_text(POSITIVE)
    expect(viewer.page.locator(".chart .line")).to_have_attribute("d", CURVE)
    expect(viewer.page.locator("tr", has=viewer.page.get_by_text("mirror", exact=True))).to_contain_text(["standby"])
    viewer.check("topics")
    viewer.page.keyboard.press("/")
    viewer.page.keyboard.type("orde")
    viewer.page.keyboard.press("Shift+ArrowLeft")
    expect(viewer.page.locator("tbody tr")).to_have_count(1)
    records = viewer.row("orders").locator("td").nth(4)
    expect(records).not_to_have_text(records.inner_text())
    typed = viewer.page.evaluate("(it => [it.value, it.selectionStart, it.selectionEnd])(document.activeElement)")
    assert typed == ["orde", 3, 4], typed
    viewer.row("orders").get_by_role("link").press("Enter")
    expect(viewer.figure("Partitions")).to_have_text(str(TOPICS["orders"]))
    expect(viewer.figure("Size")).to_have_text(POSITIVE)
    expect(viewer.values).to_have_count(50)
    viewer.open("topic", name="orders", tab="partitions")
    expect(viewer.card("Most records").locator("li")).to_have_count(5)
    viewer.check("topic")
    viewer.open("topic", name="orders", tab="groups")
    expect(viewer.row("billing").locator("td").nth(5)).to_have_text(POSITIVE)
    viewer.check("topic-groups")
    viewer.open("topic", name="clicks", tab="groups")
    viewer.sees("No group that you may see reads this topic")
    viewer.open("topic", name="ledger", tab="configs")
    cells = viewer.row("min.insync.replicas").locator("td")
    expect(cells).to_have_text(["min.insync.replicas", "3", "topic", "Edit"])
    viewer.check("configs")
    viewer.open("topic", name="standby")
    expect(viewer.page.locator(".heading .badge")).to_have_text("mirror")
    viewer.sees(f"This topic copies {MARKUP}/")
    viewer.check("mirror")
    viewer.open("topic", name="absent")
    viewer.sees("does not exist")
    held("topics with rates, sizes and configs; focus and typed text survive a refresh")


def records(viewer: Viewer, _shop: Shop) -> None:
    def shows(numbers: range | list[int]) -> None:
        expect(viewer.page.locator("summary .value")).to_have_text([f"entry {it}." for it in numbers])

    def search(**fields: str) -> None:
        for name, text in fields.items():
            viewer.page.locator(f"[name={name}]").fill(text)
        viewer.press("Search")

    viewer.open("topic", name="archive", tab="records")
    shows(range(ARCHIVED - 1, ARCHIVED - 51, -1))
    viewer.press("Show more")
    shows(range(ARCHIVED - 1, ARCHIVED - 101, -1))
    search(start="2023-11-14 22:15:25")
    shows(range(125, ARCHIVED))
    search(start="62", partition="1")
    shows([125, 127, 129])
    search(start="", end="64", filter="ENTRY 12")
    shows([121, 123, 125, 127])
    search(start="999999")
    viewer.sees("Offset 999,999 is beyond the end, which is at 65")
    viewer.page.go_back()
    shows([121, 123, 125, 127])
    expect(viewer.page.locator("[name=start]")).to_have_value("")
    viewer.open("topic", name="orders", tab="records")
    viewer.page.locator("summary").nth(2).click()
    viewer.sees("source: checkout")
    viewer.check("records")
    held("records from the end, the start, an offset and a time, and through a filter")


def tail(viewer: Viewer, _shop: Shop) -> None:
    def send(value: str, offset: int) -> None:
        viewer.page.locator("[name=value]").fill(value)
        viewer.press("Send")
        viewer.sees(f"Written to partition 0 at offset {offset}")

    viewer.open("topic", name="inbox", tab="tail")
    expect(viewer.page.locator(".controls .badge")).to_have_text("Live")
    viewer.press("Send a record")
    viewer.page.locator("[name=key]").fill(HOSTILE)
    viewer.press("Add a header")
    viewer.page.get_by_label("Header", exact=True).fill(MARKUP)
    viewer.page.get_by_label("Its value").fill(HOSTILE)
    send(HOSTILE, 0)
    expect(viewer.page.locator("summary :is(.key, .value)")).to_have_text([SHOWN, SHOWN])
    viewer.page.locator("summary").click()
    expect(viewer.page.locator(".record pre")).to_have_text([SHOWN, SHOWN, f"{MARKUP}: {SHOWN}"])
    viewer.press("Pause")
    send('{"id":12345678901234567890}', 1)
    viewer.press("Resume")
    expect(viewer.page.locator("summary .value")).to_have_text(['{"id":12345678901234567890}', SHOWN])
    viewer.page.locator("summary").first.click()
    viewer.sees('"id": 12345678901234567890')
    viewer.check("tail")
    held("a record is sent and appears in the tail; markup in its key, value and headers stays text")
    viewer.open("topic", name="inbox", tab="records")
    expect(viewer.page.locator(".tally")).to_have_text("2 records")
    # A page that seems hidden does not poll, so only the send can make it learn the new end.
    viewer.page.evaluate("Object.defineProperty(document, 'hidden', {value: true, configurable: true}).hidden")
    send("just sent", 2)
    expect(viewer.page.locator("summary .value").first).to_have_text("just sent")
    viewer.page.evaluate("delete document.hidden")
    held("a record that was just sent is read, without a poll in between")


def groups(viewer: Viewer, shop: Shop) -> None:
    viewer.open("group", id="billing")
    expect(viewer.card("Members").locator("tbody tr")).to_have_count(2)
    expect(viewer.card("Members").locator("tbody tr").first).to_contain_text(re.compile(r"orders \d"))
    expect(viewer.figure("Lag")).to_have_text(POSITIVE)
    expect(viewer.page.locator(".chart .line")).to_have_attribute("d", CURVE)
    viewer.page.locator(".plot").press("ArrowLeft")
    expect(viewer.page.locator(".reading")).to_have_text(re.compile(r"^\d\d:\d\d:\d\d"))
    viewer.check("group")
    with closing(shop.member(HOSTILE, MARKUP, "archive")) as stalled:
        wait_until("a record for the first member", lambda: stalled.poll(0.1))
        viewer.open("groups")
        expect(viewer.row(SHOWN).locator("td").nth(1)).to_have_text("Stable")
        viewer.check("groups")
        viewer.row(SHOWN).get_by_role("link").first.click()
        expect(viewer.page.locator("h1")).to_have_text(SHOWN)
        # The first member no longer polls, so it does not join again.
        with closing(shop.member(HOSTILE, "newcomer", "archive")):
            expect(viewer.card("Why the rebalance waits")).to_contain_text(MARKUP)
            viewer.check("rebalance")
            stalled.unsubscribe()
            stalled.poll(1)
    held("groups with members, lag and a rebalance that waits; markup in group and client ids stays text")


def queues(viewer: Viewer, shop: Shop) -> None:
    run, queue = shop.cluster.seedlog, f"{viewer.url}/queues/mailers"
    run("consume", "archive", "--queue", "mailers", "--accept-loss", "-n", "30")
    run("group", "config", "mailers", "share.record.lock.duration.ms=600000",
        "errors.deadletterqueue.topic.name=dlq.mail", "errors.deadletterqueue.copy.record.enable=true")
    [job] = viewer.page.request.post(f"{queue}/topics/archive/receive?timeout=30000").json()
    viewer.open("groups")
    viewer.row("mailers").get_by_role("link").first.click()
    expect(viewer.figure("Lag")).to_have_text(str(ARCHIVED - 30))
    expect(viewer.card("Queues").locator("tbody td:nth-child(4)", has_text="1")).to_have_count(1)
    holder = job["receipt"].split(":")[0]
    expect(viewer.card("Open jobs").locator("tbody tr")).to_contain_text([re.compile(f"Locked.*{re.escape(holder)}")])
    expect(viewer.row("share.record.lock.duration.ms")).to_contain_text(re.compile("10 min|600000"))
    viewer.check("share-group")
    held("a share group with its open jobs, its configs and its lag")
    assert viewer.page.request.post(f"{queue}/acknowledge", data={"reject": [job["receipt"]]}).ok
    viewer.sees("No job is open")
    viewer.press("Resend dead letters")
    dialog = viewer.page.get_by_role("dialog")
    expect(dialog.locator("tbody tr")).to_have_text([re.compile(r"archive\s*1")])
    viewer.check("resend")
    dialog.get_by_role("button", name="Resend", exact=True).click()
    expect(viewer.page.locator("body")).to_contain_text("Resent 1 job")
    expect(viewer.figure("Lag")).to_have_text(str(ARCHIVED - 30))
    viewer.press("Resend dead letters")
    expect(dialog).to_contain_text("No letter can be resent")
    viewer.page.keyboard.press("Escape")
    held("a dead letter goes back once")


def transactions(viewer: Viewer, shop: Shop) -> None:
    viewer.open("transactions")
    viewer.sees("No transaction that you may see is open")
    producer = open_transaction(shop.cluster.addresses, HOSTILE, "payments", [0], 600_000)
    expect(viewer.row(SHOWN)).to_contain_text("Ongoing")
    viewer.check("transactions")
    viewer.page.get_by_role("link", name="payments/0").click()
    viewer.sees(f"wait at offset 0 for the transaction {SHOWN}")
    viewer.check("partition")
    for tab in ("records", "tail"):
        viewer.open("topic", name="payments", tab=tab)
        viewer.sees("An open transaction hides the newest records")
    viewer.open("topic", name="payments", uncommitted="true")
    expect(viewer.values).to_have_text([SHOWN])
    viewer.open("partition", topic="payments", index=0)
    producer.abort_transaction(60)
    expect(viewer.card("What holds it back").locator("li")).to_have_text([re.compile("All that was appended")])
    held("an open transaction, and the partition that it holds back; markup in its id stays text")


def failures(viewer: Viewer, shop: Shop) -> None:
    """The viewer is at broker 1."""
    shop.clients.close()
    viewer.open("cluster")
    expect(viewer.figure("Health")).to_have_text("Healthy")
    began = time.monotonic()
    shop.cluster.brokers[3].stop(signal.SIGKILL)
    viewer.page.locator(".findings", has_text="Broker 3").wait_for()
    held(f"a killed broker shows after {time.monotonic() - began:.1f} s")
    expect(viewer.row("clicks").locator(".behind")).to_have_count(TOPICS["clicks"])
    viewer.sees("below min.insync.replicas")
    viewer.check("broker-down")
    viewer.card("Findings").get_by_role("link", name="ledger/0").click()
    viewer.sees("min.insync.replicas is 3, and the ISR has 2")
    viewer.check("held-back")
    viewer.open("cluster")
    viewer.page.locator(".map .offline").click()
    viewer.sees("start broker 3")
    expect(viewer.figure("Eligible leaders")).to_have_text("Broker 3")
    viewer.open("topics")
    expect(viewer.row("ledger").locator(".badge.bad")).to_have_text("Under min ISR: 1")
    expect(viewer.row("clicks").locator(".badge.warn")).to_have_text(f"Under-replicated: {TOPICS['clicks']}")
    viewer.open("topic", name="ledger")
    expect(viewer.figure("Partitions")).to_contain_class("bad")
    held("a topic below min.insync.replicas has another colour than one that is only under-replicated")
    viewer.open("topic", name="scratch")
    expect(viewer.page.locator(".notice", has_text="left out")).to_have_text(re.compile(r"scratch/\d$"))
    held("the map shows its replicas out of sync, and partitions say why they are held back")
    shop.cluster.brokers[2].stop(signal.SIGKILL)
    viewer.open("cluster")
    expect(viewer.card("Findings")).to_contain_text("No controller")
    expect(viewer.row("clicks")).to_be_visible()
    viewer.check("no-controller")
    viewer.open("topic", name="inbox", tab="groups")
    viewer.sees("The list is not available now")
    viewer.open("topics")
    expect(viewer.card("10 topics")).to_contain_text("clicks")
    shop.cluster.brokers[1].stop(signal.SIGKILL)
    viewer.sees("This page is out of date")
    viewer.check("disconnected")
    held("pages load without a controller, and say when their own broker is gone")
