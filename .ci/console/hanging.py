"""An unclean election makes the coordinator forget a transaction. The console must list it, and abort it."""
import signal
from pathlib import Path

from desk import confirm
from harness.clients import open_transaction
from harness.cluster import Cluster
from harness.process import free_port, held, wait_until
from playwright.sync_api import expect
from viewer import Viewer, chromium

STATE = "__transaction_state"


def run(binary: str, folder: Path) -> None:
    cluster, address = Cluster(binary, folder), f"127.0.0.1:{free_port()}"
    one, two, three = cluster.brokers.values()
    three.options.append(f"--listener=http://{address}?console&admin")

    def says(topic: str, words: str) -> None:
        wait_until(words, lambda: words in three.attempt("cluster", "status", "--why", topic).stdout)

    with cluster, chromium() as browser:
        wait_until("three brokers that are not fenced", lambda: "up=1,2,3" in cluster.seedlog("cluster", "status"))
        for topic, replicas in (("held", "3"), (STATE, "1,2")):
            three.seedlog("topic", "create", topic, "--config", "min.insync.replicas=1")
            three.seedlog("cluster", "reassign", topic, "--replicas", replicas, "--wait")
        two.stop(signal.SIGKILL)
        says(STATE, "isr=1\n")
        producer = open_transaction(three.addr, "lost", "held", [0], 600_000)
        three.seedlog("produce", "held", text="after\n")
        one.stop(signal.SIGKILL)
        two.start()
        says("held", f"{STATE}/0 has no leader")
        viewer = Viewer(browser, f"http://{address}")
        viewer.open("transactions")
        viewer.sees("Incomplete hanging transactions")
        wait_until("an election", lambda: three.attempt("cluster", "elect", f"{STATE}/0", "--unclean").returncode == 0)
        viewer.open("partition", topic="held", index=0)
        viewer.card("What holds it back").get_by_role("link", name="Transactions").click()
        viewer.sees("1 hanging transaction")
        viewer.check("hanging")
        viewer.press("Abort held/0")
        confirm(viewer.page.get_by_role("dialog"), "held/0")
        expect(viewer.card("hanging transaction")).to_have_count(0)
        assert three.seedlog("consume", "held", "--until-end", "--isolation", "read_committed") == "after\n"
        del producer
    held("a transaction that hangs after an unclean election is listed and aborted")
