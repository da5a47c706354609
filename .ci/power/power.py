"""Power cuts on the real broker.

power.py BROKER [--images N] [--seed N]

Records every file system call of a broker under load, builds the disks that a power cut at the very
moment of an answer may leave, starts the broker on each, and looks for everything that had been
promised by then. The same at every moment of a start that moves partitions to another number of
shards, while appends to segments are written back in slices, and while batches are written through. And with a planted missing sync
it must lose records: else this harness sees nothing.
"""
import argparse
import collections
import contextlib
import os
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time
import types

import disk
import promises
import trace
import wire

PARTITIONS = 4
# A ring that wraps often, so that cuts fall into write-behind, manifests and reuse.
RING = ["--journal-initial-bytes", "262144", "--journal-max-bytes", "1048576"]
# One that gathers enough for direct appends (DIRECT_FROM in node/src/disk/handle.rs).
LARGE_RING = ["--journal-initial-bytes", "4194304", "--journal-max-bytes", "4194304"]
SHARDS = 2

# Images need no device: where they lie in memory, many fit into a minute.
MEMORY = "/dev/shm" if os.path.isdir("/dev/shm") else None
SMALL_SEGMENTS = [("internal.segment.bytes", "100000")]
LARGE_SEGMENTS = [("segment.bytes", "2000000")]


def with_shards(count, ring=RING):
    return ["--shards", str(count), *ring]


def start(binary, data, log, before=(), options=tuple(with_shards(SHARDS))):
    """A broker on a port of its choice: (process, port)."""
    command = [*before, binary, "dev", "--port", "0", "--data", data, *options]
    with open(log + ".err", "wb") as errors:
        process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=errors, cwd=os.path.dirname(data))
    line = process.stdout.readline().decode()
    if "ready on" not in line:
        process.kill()
        process.wait()
        with open(log + ".err", "rb") as errors:
            raise AssertionError(f"it did not start: {errors.read().decode()[-500:]}")
    threading.Thread(target=process.stdout.read, daemon=True).start()
    return process, int(line.split("ready on ")[1].split(",")[0].rsplit(":", 1)[1])


def record(binary, data, log, load, options):
    """Run a broker under strace, and `load(port)` on it, then kill it: the trace's events, and what the load returned."""
    process, port = start(binary, data, log, [*trace.COMMAND, "-o", log], options)
    try:
        told = load(port)
    finally:
        # The broker itself, not strace, which goes with it.
        subprocess.run(["pkill", "-KILL", "-P", str(process.pid)], check=False)
        process.wait(60)
    events = trace.read(log)
    disk.settle(events, data)
    return events, told


def produced(topic, configs, rounds, seed):
    """A load: create a topic and use it; returns what was promised."""
    def load(port):
        error = wire.topic_error(wire.Client(port).call(wire.create(topic, PARTITIONS, configs)))
        assert error == 0, f"create {topic}: error {error}"
        return promises.Load(port, topic, PARTITIONS, seed, rounds).run()
    return load


def lay_out(image, root, to):
    for path, content in image.items():
        path = to + path[len(root):]
        if content is None:
            os.makedirs(path, exist_ok=True)
        else:
            with open(path, "wb") as file:
                file.write(content)


@contextlib.contextmanager
def started_on(binary, image, root, options):
    """Yields the port of a broker that runs on a copy of the image."""
    with tempfile.TemporaryDirectory(dir=MEMORY) as folder:
        os.mkdir(f"{folder}/data")
        lay_out(image, root, f"{folder}/data")
        process, port = start(binary, f"{folder}/data", f"{folder}/log", options=options)
        try:
            yield port
        finally:
            process.kill()
            process.wait()


def read_back(port, topic):
    client, records = wire.Client(port), {}
    names = wire.topics(client.call(wire.metadata()))
    for partition in range(PARTITIONS if topic in names else 0):
        offset, end = 0, 1
        while offset < end:
            error, end, found = wire.fetched(client.call(wire.fetch(topic, partition, offset, 0)))
            assert error == 0, f"fetch {partition}@{offset}: error {error}"
            if not found and offset < end:
                raise AssertionError(f"partition {partition}: nothing at {offset}, below the end {end}")
            records.update(((partition, row[0]), row[1]) for row in found)
            offset = found[-1][0] + 1 if found else end
    client.close()
    return records, names


def judge(binary, image, root, topic, owed, options):
    """Start the broker on an image: what is missing there, or None."""
    with tempfile.TemporaryDirectory(dir=MEMORY) as work:
        data, log = os.path.join(work, "data"), os.path.join(work, "log")
        os.mkdir(data)
        lay_out(image, root, data)
        try:
            process, port = start(binary, data, log, options=options)
        except AssertionError as failure:
            return str(failure)
        try:
            return owed.missing(*read_back(port, topic))
        except Exception as failure:  # a broker that hangs or answers nonsense has lost what it owes
            return repr(failure)
        finally:
            process.send_signal(signal.SIGKILL)
            process.wait(30)


class Cuts:
    """Images of one recorded run, drawn from a seed, judged by two threads."""

    ring = RING

    def __init__(self, binary, topic, events, promised, root, seed):
        self.events, self.promised, self.root = events, promised, root
        self.binary, self.topic, self.seed = binary, topic, seed
        self.model = disk.Model(events, self.root)
        self.departed = promises.departures(events)
        self.lock = threading.Lock()
        self.drawn = self.images = self.skipped = 0
        self.styles = collections.Counter()
        self.lost = []

    def check_model(self):
        """Everything the trace did, applied, is the folder as it is: else the images mean nothing."""
        image, _ = self.model.cut(1 << 61, None, "whole")
        for path, content in image.items():
            if content is not None:
                with open(path, "rb") as file:
                    there = file.read()
                assert there == content, f"the model has another {path}: {self.model.difference(path, content, there)}"
        there = {os.path.join(at, name) for at, folders, names in os.walk(self.root) for name in folders + names}
        assert there == set(image), f"model and folder differ in {there ^ set(image)}"
        known = {correlation for _, correlation in self.departed}
        assert set(self.promised) <= known, "an answer that a client got does not stand in the trace"

    def points(self):
        """Moments when an answer with a promise leaves."""
        return [event.start for event, correlation in self.departed if correlation in self.promised]

    def shards(self, _number):
        """How many shards the broker is to have on an image."""
        return SHARDS

    def draw(self, number, points):
        choice = random.Random(f"{self.seed}.{number}")
        at = choice.choice(points)
        style = disk.STYLES[number % len(disk.STYLES)]
        image, unsynced = self.model.cut(at, choice, style)
        whole, _ = self.model.cut(at, choice, "whole")
        departed = [correlation for event, correlation in self.departed if event.start <= at]
        changed = unsynced > 0 and image != whole
        return image, style, changed, promises.Owed(self.promised, departed)

    def work(self, count, points):
        while True:
            with self.lock:
                if self.images >= count or self.drawn > 20 * count:
                    return
                number, self.drawn = self.drawn, self.drawn + 1
            image, style, changed, owed = self.draw(number, points)
            if not changed:
                with self.lock:
                    self.skipped += 1
                continue
            options = with_shards(self.shards(number), self.ring)
            missing = judge(self.binary, image, self.root, self.topic, owed, options)
            with self.lock:
                self.images += 1
                self.styles[style] += 1
                if missing:
                    self.lost.append((number, style, missing))

    def run(self, count):
        points = self.points()
        assert len(points) >= count, f"only {len(points)} moments to cut at"
        threads = [threading.Thread(target=self.work, args=(count, points)) for _ in range(2)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert self.images >= count, f"only {self.images} of {self.drawn} images had something unsynced"


class Moves(Cuts):
    """Cuts while later starts, with other numbers of shards, move partitions between journals."""

    def __init__(self, binary, topic, events, promised, root, seed, first):
        super().__init__(binary, topic, events, promised, root, seed)
        self.moments = [event.start for event in events[first:]]

    def points(self):
        return self.moments

    def shards(self, number):
        # As before, as was wanted, or yet another number.
        return [SHARDS, SHARDS + 1, 1, SHARDS + 2][number % 4]


class PacedAppends(Cuts):
    """Cuts from the first slice on that was written back ahead of its sync."""

    ring = LARGE_RING

    def points(self):
        appends = self.model.written_back
        assert len(appends) >= 8, f"only {len(appends)} slices were written back"
        answers = [at for at in super().points() if at > appends[0].start]
        # As often after such a slice as at an answer.
        return answers + [event.start + 1 for event in appends] * max(1, len(answers) // len(appends))

    def check_model(self):
        """And records are missed if segments are taken as never synced: else the journal still held them all."""
        super().check_model()
        events = [it for it in self.events if not (it.name == "fdatasync" and it.path.endswith(".log"))]
        image, _ = disk.Model(events, self.root).cut(1 << 61, None, "nothing")
        owed = promises.Owed(self.promised, self.promised)
        missing = judge(self.binary, image, self.root, self.topic, owed, with_shards(SHARDS, self.ring))
        assert missing, "segments that were never synced lost nothing: the harness is wrong"
        print(f"   {self.topic}: {len(self.model.written_back)} slices; without their syncs: {missing}")


class WrittenThrough(Cuts):
    """Cuts where most batches stand in their segments alone when they are acknowledged."""

    ring = [*LARGE_RING, "--config", "journal.bypass.bytes=4096"]

    def check_model(self):
        """And segments are synced with every few answers, and records are missed without the syncs of either file."""
        super().check_model()
        syncs = [it for it in self.events if it.name == "fdatasync" and it.path.endswith(".log")]
        assert len(syncs) >= 300, f"only {len(syncs)} syncs of segments: little was written through"
        owed = promises.Owed(self.promised, self.promised)
        for ending in ".log", ".seal":
            events = [it for it in self.events if not (it.name == "fdatasync" and it.path.endswith(ending))]
            image, _ = disk.Model(events, self.root).cut(1 << 61, None, "nothing")
            missing = judge(self.binary, image, self.root, self.topic, owed, with_shards(SHARDS, self.ring))
            assert missing, f"{ending} files that were never synced lost nothing: the harness is wrong"
        print(f"   {self.topic}: {len(syncs)} syncs of segments; without those of their rows: {missing}")


class MissingSync(Cuts):
    """The control: cuts of a broker that answers before it syncs its journal. Each sync of a journal takes effect only with the next."""

    def check_model(self):
        super().check_model()
        for path, file in self.model.names.items():
            if path.endswith(".ring") and "shard-" in path:
                pairs = zip(file.syncs, file.syncs[1:])
                file.syncs = [types.SimpleNamespace(start=it.start, end=later.end, result=it.result) for it, later in pairs]


def control(binary, seed):
    lost = campaign(binary, "missing-sync", SMALL_SEGMENTS, 30, seed, 200, kind=MissingSync)
    gone = [(style, missing) for _, style, missing in lost if missing.endswith("is gone")]
    assert gone, f"a missing sync lost no record, so the harness is wrong: {lost[:3]}"
    print(f"   missing-sync: as it must, e.g. {gone[0][0]}: {gone[0][1]}")


def follow(events, later):
    """One trace after the other; what a killed process left in the page cache is still there."""
    last = max(event.end for event in events) + 1
    for event in later:
        event.start += last
        event.end += last
    events += later


def campaign(binary, topic, configs, images, seed, rounds, moves=(), kind=Cuts):
    with tempfile.TemporaryDirectory() as work:
        began = time.time()
        data, log = os.path.join(work, "data"), os.path.join(work, "strace")
        os.mkdir(data)
        events, promised = record(binary, data, log, produced(topic, configs, rounds, seed), with_shards(SHARDS, kind.ring))
        first = len(events)
        for shards in moves:
            follow(events, record(binary, data, log, lambda port: None, with_shards(shards))[0])
        if moves:
            cuts = Moves(binary, topic, events, promised, data, seed, first)
        else:
            cuts = kind(binary, topic, events, promised, data, seed)
        cuts.check_model()
        syncs = sum(event.name in ("fsync", "fdatasync") for event in events)
        segments = sum(path.endswith(".log") for path in cuts.model.names)
        journal = sum(len(data) for path, file in cuts.model.names.items() if path.endswith(".ring")
                      for _, _, _, data in file.writes)
        print(f"   {topic}: {len(promised)} promises, {len(events)} calls, {syncs} syncs, "
              f"{journal >> 20} MiB of journal, {segments} segments", flush=True)
        cuts.run(images)
        told = ", ".join(f"{style} {count}" for style, count in sorted(cuts.styles.items()))
        print(f"   {topic}: {cuts.images} images ({told}), {cuts.skipped} with nothing to lose, "
              f"{len(cuts.lost)} losing, {time.time() - began:.0f} s", flush=True)
        return cuts.lost


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--images", type=int, default=300)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    args = parser.parse_args()
    print(f"   seed {args.seed}")
    lost = campaign(args.binary, "synced", SMALL_SEGMENTS, args.images, args.seed, 500)
    lost += campaign(args.binary, "moving", SMALL_SEGMENTS, args.images // 5, args.seed, 100, moves=[SHARDS + 1, 1])
    lost += campaign(args.binary, "paced", LARGE_SEGMENTS, args.images // 5, args.seed, 1200, kind=PacedAppends)
    lost += campaign(args.binary, "through", LARGE_SEGMENTS, args.images // 2, args.seed, 800, kind=WrittenThrough)
    for number, style, missing in lost[:10]:
        print(f"   image {number} ({style}): {missing}")
    control(args.binary, args.seed)
    sys.exit(1 if lost else 0)


if __name__ == "__main__":
    main()
