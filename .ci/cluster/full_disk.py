"""A single broker and a cluster's node restart on a full disk, more often than their metadata journal has pages.

Usage: full_disk.py SEEDLOG. It mounts file systems, so `run` gives it a namespace of its own.
"""

import contextlib
import errno
import signal
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from harness.broker import Broker, dev
from harness.cluster import Cluster
from harness.process import output, wait_until

PAGES = 64
STARTS = 2 * PAGES
JOURNAL = f"--journal-max-bytes={4 * PAGES}KiB"
DISK_BYTES = 8 << 20
RECORDS = "".join(f"{it}\n" for it in range(100))


@contextlib.contextmanager
def small_disk(broker: Broker) -> Iterator[Path]:
    """Puts the broker's data directory on a file system of its own."""
    disk = broker.folder / "disk"
    disk.mkdir()
    output(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", str(disk)])
    (disk / "data").mkdir()
    broker.data.symlink_to(disk / "data")
    try:
        yield disk
    finally:
        output(["umount", "--lazy", str(disk)])


def fill(disk: Path) -> None:
    """Takes all free space, also what the broker has freed meanwhile."""
    try:
        with (disk / "ballast").open("ab", buffering=0) as ballast:
            while True:
                ballast.write(bytes(1 << 20))
    except OSError as error:
        assert error.errno == errno.ENOSPC, error


def restart_on_full_disk(broker: Broker, disk: Path, title: str) -> None:
    broker.seedlog("produce", "kept", text=RECORDS)
    for start in range(STARTS):
        fill(disk)
        broker.stop(signal.SIGKILL if start % 2 else signal.SIGTERM)
        fill(disk)
        broker.start()
        broker.wait_until_ready()
        assert broker.seedlog("consume", "kept", "--until-end") == RECORDS, f"start {start}"
    broker.seedlog("topic", "rm", "other")
    (disk / "ballast").unlink()
    wait_until("a write", lambda: broker.attempt("produce", "kept", text="last\n").returncode == 0)
    assert broker.seedlog("consume", "kept", "--until-end") == RECORDS + "last\n"
    print(f"   {title} | {STARTS} starts on a full disk | held")


def main(binary: str, root: Path) -> None:
    single = dev(binary, root / "single", JOURNAL)
    with small_disk(single) as disk, single:
        for topic in "kept", "other":
            single.seedlog("topic", "create", topic)
        restart_on_full_disk(single, disk, "a single broker")

    cluster = Cluster(binary, root / "cluster", [JOURNAL])
    node = cluster.brokers[1]
    with small_disk(node) as disk, cluster:
        cluster.create("other", 3)
        # Only this node can serve the topic.
        cluster.seedlog("topic", "create", "kept", "--replication-factor=1")
        cluster.seedlog("cluster", "reassign", "kept", "--replicas=1", "--wait")
        restart_on_full_disk(node, disk, "a cluster's node")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory(prefix="seedlog-full-") as folder:
        main(sys.argv[1], Path(folder))
