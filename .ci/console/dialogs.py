"""Changes what a dialog shows while it is open. The action must then be refused."""
from desk import PASSWORD, Desk, confirm
from harness.clients import open_transaction
from harness.process import held, wait_until
from playwright.sync_api import expect


def reset(desk: Desk) -> None:
    desk.run("produce bills", "x\n" * 100)
    desk.run("group reset billing --topic bills --to 50 --execute")
    desk.viewer.open("group", id="billing")
    dialog = desk.dialog("Reset offsets")
    dialog.get_by_label("Move to").select_option("latest")
    expect(dialog).to_contain_text("50 records will be skipped")
    desk.run("produce bills", "x\n" * 510)
    desk.run("group reset billing --to 600 --execute")
    confirm(dialog, "billing")
    expect(dialog).to_contain_text("The preview is out of date")
    expect(dialog).to_contain_text("10 records will be skipped, and 0 records read again")
    expect(dialog.get_by_label("to confirm")).to_have_value("")
    assert "committed=600" in desk.run("group describe billing")
    confirm(dialog, "billing")
    expect(dialog).to_have_count(0)
    assert "committed=610" in desk.run("group describe billing")
    held("a reset whose group has moved is refused, and a fresh preview takes its place")


def first_reset(desk: Desk) -> None:
    desk.run("produce fresh", "x\n" * 7)
    desk.run("topic create gone")
    desk.run("group reset idle --topic gone --to 0 --execute")
    desk.run("topic rm gone")
    desk.viewer.open("group", id="idle")
    dialog = desk.dialog("Reset offsets")
    dialog.get_by_label("Topic").select_option("fresh")
    dialog.get_by_label("Move to").select_option("latest")
    expect(dialog).to_contain_text("7 records will be skipped")
    confirm(dialog, "idle")
    expect(dialog).to_have_count(0)
    assert "fresh/0  committed=7" in desk.run("group describe idle")
    held("a group without commits is reset in any topic, and the preview counts what it skips")


def trim(desk: Desk) -> None:
    desk.run("produce logs", "x\n" * 100)
    desk.viewer.open("topic", name="logs")
    dialog = desk.dialog("Trim")
    dialog.get_by_label("Delete before").fill("end")
    expect(dialog).to_contain_text("100 records will be deleted")
    desk.run("produce logs", "x\n" * 500)
    expect(dialog.locator("tbody td").last).to_have_text("500")
    desk.run("topic trim logs --to 30 --execute")
    confirm(dialog, "logs")
    expect(dialog).to_contain_text("570 records will be deleted")
    assert "start=30 " in desk.run("topic describe logs")
    desk.viewer.press("Close")
    held("a trim counts the records that arrive as kept, and is refused once its count is wrong")


def times(desk: Desk) -> None:
    desk.run("produce dated", "x\n")
    desk.viewer.open("topic", name="dated")
    dialog = desk.dialog("Trim")
    for typed in ("2027-02-30", "2027-04-31 12:00", "2027-02-29T00:00Z", "2027-01-01 24:00", "2027-1-2"):
        dialog.get_by_label("Delete before").fill(typed)
        expect(dialog).to_contain_text(f"There is no time {typed};")
    dialog.get_by_label("Delete before").fill("1,5h")
    expect(dialog.locator(".notice.warn")).to_contain_text("Expected")
    expect(dialog).not_to_contain_text("column")
    dialog.get_by_label("Delete before").fill("2096-02-29 12:00+09:00")
    expect(dialog).to_contain_text("1 record will be deleted")
    desk.viewer.press("Close")
    desk.viewer.page.locator("[name=start]").fill("2027-02-30")
    desk.viewer.press("Search")
    desk.viewer.sees("There is no time 2027-02-30")
    held("a day that does not exist and a decimal comma are refused, and no error names a place in the request")


def abort(desk: Desk) -> None:
    desk.run("topic create paid")
    producer = open_transaction(desk.broker.addr, "payer", "paid", [0], 600_000)
    desk.viewer.open("transactions")
    dialog = desk.dialog("Abort payer")
    producer.commit_transaction(60)
    producer.begin_transaction()
    producer.produce("paid", "next")
    assert producer.flush(60) == 0
    confirm(dialog, "payer")
    expect(dialog).to_contain_text("This transaction has ended")
    desk.viewer.press("Close")
    producer.commit_transaction(60)
    wait_until("both transactions", lambda: [it["value"] for it in desk.read("paid")] == ["payer", "next"])
    held("an abort spares the producer's next transaction")


def changed_objects(desk: Desk) -> None:
    def refused(button: str, name: str, *changes: str) -> None:
        dialog = desk.dialog(button)
        expect(dialog).to_be_visible()
        for line in changes:
            desk.run(line)
        confirm(dialog, name)
        expect(dialog).to_contain_text("This has changed since the dialog opened")
        desk.viewer.press("Close")

    desk.run("topic create twin")
    desk.viewer.open("topic", name="twin", tab="configs")
    refused("Edit retention.ms", "twin", "topic alter twin -c retention.ms=-1")
    assert "retention.ms=-1" in desk.run("topic describe twin")
    refused("Delete", "twin", "topic rm twin", "topic create twin")
    desk.run("topic describe twin")
    desk.run("quota set --user ann --producer-byte-rate 1000")
    desk.viewer.open("access")
    refused("Delete producer_byte_rate of user ann", "producer_byte_rate",
            "quota set --user ann --producer-byte-rate 2000")
    held("a dialog neither changes nor deletes a topic, config or quota that is no longer the one it has shown")


def user_names(desk: Desk) -> None:
    desk.viewer.open("access")
    dialog = desk.dialog("Add a user")
    for label in ("Password", "Repeat it"):
        dialog.get_by_label(label).fill(PASSWORD)
    for name, cause in (("bob ", "cannot begin or end with a space"), ("a:b", "cannot log in")):
        dialog.get_by_label("Name").fill(name)
        desk.viewer.press("Save")
        expect(dialog).to_contain_text(cause)
    desk.viewer.press("Close")
    assert desk.run("user ls") == ""
    held("no user is added who could not log in")


def dead_letters(desk: Desk) -> None:
    def reject() -> None:
        desk.run("produce mail", "job\n")
        letters = len(desk.read("dlq.mail"))
        [job] = desk.http("POST", "/queues/mailers/topics/mail/receive?timeout=30000")
        desk.http("POST", "/queues/mailers/acknowledge", {"reject": [job["receipt"]]})
        wait_until("the letter", lambda: len(desk.read("dlq.mail")) > letters)
        desk.run("topic trim mail --to end --execute")

    desk.run("topic create mail")
    desk.run("topic create dlq.mail -c errors.deadletterqueue.group.enable=true")
    desk.run("group config mailers share.auto.offset.reset=earliest errors.deadletterqueue.topic.name=dlq.mail "
             "errors.deadletterqueue.copy.record.enable=true")
    reject()
    desk.viewer.open("group", id="mailers")
    dialog = desk.dialog("Resend dead letters")
    expect(dialog).to_contain_text("force sends it")
    desk.viewer.press("Resend")
    expect(dialog.get_by_role("heading")).to_have_text("No job was resent")
    desk.viewer.press("Close")
    desk.dialog("Resend dead letters").get_by_label("Force").check()
    expect(dialog.locator("tbody td")).to_have_text(["mail", "1"])
    reject()
    desk.viewer.press("Resend")
    expect(dialog).to_contain_text("The preview is out of date")
    expect(dialog.locator("tbody td")).to_have_text(["mail", "2"])
    assert desk.read("mail") == []
    desk.viewer.press("Resend")
    expect(desk.viewer.page.locator(".toast")).to_have_text("Resent 2 jobs")
    assert len(desk.read("mail")) == 2
    held("a resend says what it has sent, takes force, and sends no more than its preview has shown")


STEPS = (reset, first_reset, trim, times, abort, changed_objects, user_names, dead_letters)
