"""Interrupts the live tail. It must go on where it was, keep the newest records, and count the others."""
import signal
import time

from desk import PASSWORD, Desk
from harness.process import held
from playwright.sync_api import expect
from users import log_in
from viewer import Viewer

PARTITIONS = 3


def follow(desk: Desk, topic: str) -> None:
    desk.run(f"topic create {topic} -p {PARTITIONS} -c retention.ms=-1")
    desk.viewer.open("topic", name=topic, tab="tail")
    expect(desk.viewer.page.locator("h1")).to_have_text(topic)
    expect(desk.viewer.page.locator(".controls .badge")).to_have_text("Live")


def write(desk: Desk, topic: str, numbers: range) -> None:
    first = time.time_ns() // 10**6 - numbers.stop
    desk.write(topic, [{"value": f"n{it}", "partition": it % PARTITIONS, "timestamp": first + it} for it in numbers])


def backlog(desk: Desk) -> None:
    viewer = desk.viewer
    follow(desk, "busy")
    viewer.press("Pause")
    write(desk, "busy", range(300))
    viewer.press("Resume")
    viewer.sees("300 records received")
    expect(viewer.values).to_have_text([f"n{it}" for it in range(299, 199, -1)])
    viewer.sees("The newest 100. The tab Records has the other 200.")
    desk.write("busy", [{"value": "imported", "partition": 0, "timestamp": 1}])
    viewer.sees("imported")
    held("after a pause the tail has the newest records of all partitions, and counts the others")


def open_record(desk: Desk) -> None:
    follow(desk, "read")
    write(desk, "read", range(1))
    desk.viewer.values.get_by_text("n0").click()
    expect(desk.viewer.page.locator(".record-body")).to_be_visible()
    write(desk, "read", range(1, 200))
    desk.viewer.sees("200 records received")
    expect(desk.viewer.page.locator(".record-body")).to_contain_text("n0")
    held("an open record stays in a busy tail")


def trimmed(desk: Desk) -> None:
    follow(desk, "cut")
    desk.viewer.press("Pause")
    write(desk, "cut", range(30))
    desk.run("topic trim cut --to 7 --execute")
    desk.viewer.press("Resume")
    desk.viewer.sees("9 records received")
    desk.viewer.sees("The tail has missed 21 offsets, which retention or a trim has deleted: cut/0–2")
    desk.viewer.check("tail-gaps")
    held("the tail counts what a trim has deleted in each partition")


def stalled(desk: Desk) -> None:
    follow(desk, "still")
    desk.broker.process.send_signal(signal.SIGSTOP)
    try:
        expect(desk.viewer.page.locator(".brokers")).to_have_text("Disconnected")
        assert desk.viewer.page.locator(".controls .badge").inner_text() == "Connecting"
    finally:
        desk.broker.process.send_signal(signal.SIGCONT)
    expect(desk.viewer.page.locator(".controls .badge")).to_have_text("Live")
    held("the tail is not live while its broker is silent")


def restart(desk: Desk) -> None:
    desk.run("user set ann", PASSWORD)
    browser = desk.viewer.page.context.browser
    assert browser
    viewer = Viewer(browser, desk.login_url)
    viewer.open("cluster")
    log_in(viewer, "ann", PASSWORD)
    viewer.sees("Brokers up")
    follow(desk._replace(viewer=viewer), "guarded")
    write(desk, "guarded", range(1))
    viewer.sees("1 record received")
    desk.broker.stop(signal.SIGTERM)
    desk.broker.start()
    desk.broker.wait_until_ready()
    viewer.sees("Log in to Seedlog")
    write(desk, "guarded", range(1, 2))
    log_in(viewer, "ann", PASSWORD)
    expect(viewer.values).to_have_text(["n1", "n0"])
    viewer.check("tail-after-login")
    held("after a restart and a new login the tail goes on where it was")


STEPS = (backlog, open_record, trimmed, stalled, restart)
