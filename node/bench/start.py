"""From the start of a process on an empty folder to its first acknowledged produce: the broker, and the minimal log, in turn.

start.py BROKER BOUND [RUNS]      BOUND: cargo build --release --example bound; needs the package crc32c

Nothing is asserted: wall-clock time is no test.
"""
import os
import statistics
import sys
import tempfile

from bench import Broker, create, first_ack


def milliseconds(binary, has_topics):
    with tempfile.TemporaryDirectory() as folder:
        # Else its syncs would wait for the removal of the last folder.
        os.sync()
        broker = Broker(binary, f"{folder}/data")
        try:
            if has_topics:
                create(broker.port, "one", 1)
            return first_ack(broker, "one") * 1e3
        finally:
            broker.kill()


def main(binary, bound, runs="21"):
    ours, least = zip(*((milliseconds(binary, True), milliseconds(bound, False)) for _ in range(int(runs))))
    for name, values in ("the broker, ms", ours), ("the bound, ms", least), ("ratio", [a / b for a, b in zip(ours, least)]):
        print(f"| {name} | {statistics.median(values):.1f} | {' '.join(f'{it:.1f}' for it in values)} |")


if __name__ == "__main__":
    main(*sys.argv[1:])
