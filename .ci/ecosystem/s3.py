"""Camel copies a topic to SeaweedFS's S3 server. A broker dies, and then Camel."""

from urllib.parse import urlencode
from xml.etree import ElementTree

from harness.clients import Writer
from harness.process import get, repeating
from harness.seaweedfs import SeaweedFs
from story import PARTITIONS, SESSION_MS, Offsets, Story

TOPIC, GROUP = "invoices", "s3-sink"
KEYS = {"S3_ACCESS_KEY": "camel", "S3_SECRET_KEY": "only-for-this-test"}


def start_server(story: Story) -> str:
    """Returns the S3 endpoint."""
    server = SeaweedFs(story.folder, *KEYS.values())
    story.start("seaweedfs", server.argv)
    story.wait("the S3 server", server.answers)
    return server.endpoint


def objects(bucket: str) -> dict[str, bytes]:
    names: list[str] = []
    while True:
        page = ElementTree.fromstring(get(f"{bucket}?{urlencode({'marker': names[-1] if names else ''})}"))
        names += [it.text or "" for it in page.iterfind("{*}Contents/{*}Key")]
        if page.findtext("{*}IsTruncated") != "true":
            return {name: get(f"{bucket}/{name}").encode() for name in names}


def run(story: Story) -> str:
    endpoint = start_server(story)
    story.create(TOPIC)
    route = story.write_config("s3-sink.yaml", {"http://s3-1:8333": endpoint}, {})
    writer, offsets = Writer(story.address, TOPIC), Offsets(story.address, GROUP)

    def start_camel() -> None:
        options = [f"-Dcamel.main.routesIncludePattern=file:{route}"]
        options += [f"-Dcamel.component.kafka.sessionTimeoutMs={SESSION_MS}"]
        story.start_java("camel", "camel", *options, "org.apache.camel.main.Main", **KEYS)

    def write_invoice() -> None:
        is_tombstone = writer.sent % 50 == 49
        value = None if is_tombstone else f"invoice {writer.sent}: 12 €"
        writer.send(key=str(writer.sent), value=value, partition=writer.sent % len(PARTITIONS))

    def await_commits(when: str) -> None:
        """Waits until Camel has committed, in each partition, a record that is not yet written."""
        end = writer.sent // len(PARTITIONS) + 1
        story.wait(f"commits {when}", lambda: min(offsets.committed(TOPIC) or [0]) > end)

    start_camel()
    with repeating(write_invoice, 10):
        await_commits("at first")
        story.kill_coordinator(GROUP, TOPIC)
        await_commits("after the broker's death")
        story.kill("camel")
        start_camel()
        await_commits("after Camel's restart")
    writer.flush()
    story.wait("commits at the topic's end", lambda: offsets.has_no_lag(TOPIC))

    # After a failover librdkafka may acknowledge a record without its offset, so the offsets are counted here.
    written: dict[str, bytes | None] = {}
    for index in {it.partition() for it in writer.acknowledged}:
        values = [it.value() for it in writer.acknowledged if it.partition() == index]
        written |= {f"{TOPIC}/{index}/{offset}": value for offset, value in enumerate(values) if value}
    stored = objects(f"{endpoint}/archive")
    wrong = sorted(name for name in written | stored if written.get(name) != stored.get(name))
    assert not wrong, f"{len(wrong)} objects are missing, unexpected or different, such as {wrong[:5]}"
    return f"{len(stored)} objects for {len(written)} records with a value"
