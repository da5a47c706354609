"""Kafka Streams counts through a repartition topic. A broker dies, and then the application loses its state."""

import shutil
from collections import Counter

from harness.clients import Writer
from harness.process import repeating
from harness.recipes import recipe
from story import JARS, SESSION_MS, Offsets, Reader, Story, by_partition

GROUP, REPARTITION = "views", "views-by-page-repartition"
PAGES = 101
TIMERS: dict[str, object] = {
    "commit.interval.ms": 500,
    "repartition.purge.interval.ms": 1000,
    "session.timeout.ms": SESSION_MS,
}


class Clicks:
    """The application's input and output."""

    def __init__(self, story: Story) -> None:
        self.story = story
        story.create("clicks")
        story.create("views")
        self.writer, self.reader = Writer(story.address, "clicks"), Reader(story.address, "views")
        self.offsets = Offsets(story.address, GROUP)
        self.written: Counter[bytes | None] = Counter()

    def write(self) -> None:
        page = b"/page/%d" % (self.writer.sent % PAGES)
        self.writer.send(key=f"user {self.writer.sent}", value=page)
        self.written[page] += 1

    def final_counts(self) -> Counter[bytes | None]:
        """The last count of each page, once the application has committed all of its input."""
        self.writer.flush()
        # In this order: a commit follows the writes that its records caused.
        self.story.wait("no lag on the input", lambda: self.offsets.has_no_lag("clicks"))
        self.story.wait("no lag on the repartition topic", lambda: self.offsets.has_no_lag(REPARTITION))
        ends = [end for _, end in self.story.wait("the output's end", lambda: self.offsets.watermarks("views"))]
        self.story.wait("the whole output", lambda: list(map(len, by_partition(self.reader.records()))) == ends)
        return Counter({it.key(): int(it.value() or 0) for it in self.reader.records()})

    def is_purged(self) -> bool:
        watermarks = self.offsets.watermarks(REPARTITION)
        return watermarks is not None and all(start > 0 for start, _ in watermarks)


def run(story: Story) -> str:
    (story.folder / "Views.java").write_text(recipe("Views.java", {}))
    story.start("javac", ["javac", "-J-XX:TieredStopAtLevel=1", "-proc:none", "-cp", f"{JARS}/kafka/*", "Views.java"])
    story.finish("javac")
    clicks, state = Clicks(story), story.folder / "state"
    config = story.write_config("streams.properties", {"/var/lib/views": str(state)}, TIMERS)

    story.start_java("streams", "kafka", "Views", config)
    with repeating(clicks.write, 200):
        clicks.reader.await_more(story, 3 * PAGES, "at first")
        story.kill_coordinator(GROUP, REPARTITION)
        clicks.reader.await_more(story, 5 * PAGES, "after the broker's death")
    before = clicks.final_counts()
    assert not clicks.written - before, f"views that are not counted: {clicks.written - before}"
    repeats = before - clicks.written
    story.wait("a purged repartition topic", clicks.is_purged)

    # Everything is committed, so the next instance has no reason to count a record again.
    story.kill("streams")
    shutil.rmtree(state)
    story.start_java("streams", "kafka", "Views", config)
    for _ in range(3 * PAGES):
        clicks.write()
    after, wanted = clicks.final_counts(), clicks.written + repeats
    assert after == wanted, f"after the restore, too low: {len(wanted - after)} pages, too high: {len(after - wanted)}"
    return f"{clicks.writer.sent} views of {PAGES} pages, {repeats.total()} counted twice, exact after the restore"
