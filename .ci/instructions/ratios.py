"""ratios.py TURN_COST: count the instructions of core/examples/turn_cost.rs with callgrind, and judge their ratios."""
import re
import subprocess
import sys
import tempfile
from pathlib import Path

# The case, what its ratio says, how it is made of the instructions per operation, and its bound.
RATIOS = [
    ("partitions", "a produce beside 10,000 partitions, to one beside 100", lambda n: n["partitions"] / n["one"], 1.3),
    ("producers", "one of 200 produces at once, to one alone", lambda n: n["producers"] / n["one"], 0.8),
    ("large", "the bytes of a large batch, to one checksum of them", lambda n: (n["large"] - n["one"]) / n["checksum"], 1.3),
    ("records", "1,000 small records, to the request that brings them", lambda n: (n["records"] - n["one"]) / n["one"], 6),
]


def count(binary):
    """Instructions per operation, by case."""
    with tempfile.TemporaryDirectory() as folder:
        within = [f"--{option}=turn_cost::counted" for option in ("toggle-collect", "dump-after")]
        command = ["valgrind", "--quiet", "--tool=callgrind", f"--callgrind-out-file={folder}/case", *within, binary, "--count"]
        counts = {}
        for number, line in enumerate(subprocess.check_output(command, text=True).splitlines(), 1):
            case, operations = line.split()
            counts[case] = int(re.search(r"^totals: (\d+)", Path(folder, f"case.{number}").read_text(), re.M)[1]) // int(operations)
        return counts


def main(binary):
    counts = count(binary)
    print(f"   instructions: {counts}")
    failed = False
    for case, what, ratio, bound in RATIOS:
        verdict = "held"
        if ratio(counts) > bound:
            verdict = "TOO MANY"
        elif ratio({**counts, case: 2 * counts[case]}) <= bound:
            verdict = "TWICE AS MANY WOULD PASS: lower the bound"
        failed |= verdict != "held"
        print(f"| {what} | {ratio(counts):.2f} | at most {bound} | {verdict}")
    return failed


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
