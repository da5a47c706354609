"""What this disk allows a log that writes each byte twice, and nothing else: no socket, no copy, no checksum.

disk.py [FOLDER]

Nothing is asserted: wall-clock time is no test.
"""
import mmap
import os
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

PAGE, BLOCK, RING, ROUND, TOTAL = 4 << 10, 2 << 20, 64 << 20, 12 << 20, 384 << 20


def huge_page():
    memory = mmap.mmap(-1, BLOCK, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
    memory.madvise(mmap.MADV_HUGEPAGE)
    memory.write(os.urandom(BLOCK))
    return memoryview(memory)


def direct(path):
    return open(os.open(path, os.O_CREAT | os.O_WRONLY | os.O_DIRECT), "wb", buffering=0)


def throughput(folder, copies):
    """MB/s of records, of which so many brokers write a ring and a segment each."""
    block, each = huge_page(), TOTAL // copies

    def write(nth):
        size, unsynced = (RING, BLOCK) if nth % 2 else (each, ROUND)
        with direct(f"{folder}/{copies}-{nth}") as file:
            for at in range(0, each, BLOCK):
                os.pwrite(file.fileno(), block, at % size)
                if (at + BLOCK) % unsynced == 0 or at + BLOCK == each:
                    os.fdatasync(file)
    began = time.monotonic()
    with ThreadPoolExecutor(2 * copies) as pool:
        list(pool.map(write, range(2 * copies)))
    return each / 1e6 / (time.monotonic() - began)


def once(folder, copies):
    """The same without a ring: batches of 1 MiB go to six segments a broker, each with its own sync."""
    batch, count = huge_page()[:BLOCK // 2], TOTAL // copies // (3 * BLOCK)

    def write(nth):
        with direct(f"{folder}/once-{copies}-{nth}") as file:
            for _ in range(count):
                file.write(batch)
                os.fdatasync(file)
    began = time.monotonic()
    with ThreadPoolExecutor(6 * copies) as pool:
        list(pool.map(write, range(6 * copies)))
    return 6 * count * len(batch) / 1e6 / (time.monotonic() - began)


def latency(folder):
    """Median ms of a page and its sync, after a pause of 2 ms. The first call allocates the ring, the second writes over it."""
    page, found = huge_page()[:PAGE], []
    with direct(f"{folder}/ring") as file:
        os.posix_fallocate(file.fileno(), 0, RING)
        for nth in range(500):
            time.sleep(0.002)
            began = time.monotonic()
            os.pwrite(file.fileno(), page, nth * PAGE)
            os.fdatasync(file)
            found.append(time.monotonic() - began)
    return statistics.median(found) * 1e3


def main(within=None):
    with tempfile.TemporaryDirectory(dir=within) as folder:
        print(f"disk: a sync takes {latency(folder):.2f} ms in a ring's first lap, {latency(folder):.2f} later; "
              f"RF 1 {throughput(folder, 1):.0f} MB/s, RF 3 {throughput(folder, 3):.0f} MB/s; "
              f"written once {once(folder, 1):.0f} and {once(folder, 3):.0f}")


if __name__ == "__main__":
    main(*sys.argv[1:])
