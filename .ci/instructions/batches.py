"""batches.py BINARY: counts the instructions of a batch in node/instructions, and compares them with KEPT."""

import re
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import NamedTuple


class Load(NamedTuple):
    topics: int
    partitions: int
    producers: int
    batches: int


# The instructions for each batch, on x86-64.
KEPT = {
    Load(topics=1, partitions=6, producers=1, batches=500): 197_000,
    Load(topics=1, partitions=1_000, producers=200, batches=4_000): 93_000,
    Load(topics=1, partitions=10_000, producers=2_000, batches=20_000): 105_000,
    Load(topics=333, partitions=3, producers=200, batches=2_000): 160_000,
}
# The counts depend a little on the compiler and the C library.
TOLERANCE = 0.1


def count(binary: str, load: Load) -> int:
    with tempfile.TemporaryDirectory() as folder:
        profile = Path(folder, "profile")
        options = ["--quiet", "--tool=callgrind", f"--callgrind-out-file={profile}", "--toggle-collect=*counted_turn*"]
        subprocess.run(["valgrind", *options, binary, *map(str, load)], check=True)
        [total] = re.findall(r"^totals: (\d+)", profile.read_text(), re.MULTILINE)
        return int(total) // load.batches


def main(binary: str) -> bool:
    has_failed = False
    for load, kept in KEPT.items():
        instructions = count(binary, load)
        verdict = "held"
        if instructions > kept * (1 + TOLERANCE):
            verdict = "TOO MANY"
        elif instructions < kept * (1 - TOLERANCE):
            verdict = "FEWER: lower the count that is kept"
        has_failed |= verdict != "held"
        print(f"| {load} | {instructions:,} | {kept:,} kept | {verdict}", flush=True)
    return has_failed


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
