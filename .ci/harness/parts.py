"""The command line of a stage with parts: stage.py SEEDLOG [--short | PART...]"""
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from pathlib import Path

# A part gets the broker's binary and an empty folder.
Parts = Mapping[str, Callable[[str, Path], None]]


def run_parts(full: Parts, short: Parts) -> None:
    binary, *chosen = sys.argv[1:]
    parts, chosen = (short, []) if chosen == ["--short"] else (full, chosen)
    if unknown := set(chosen) - set(parts):
        sys.exit(f"there is no part {', '.join(unknown)}; there are: {' '.join(parts)}")
    for part in chosen or parts:
        began = time.monotonic()
        with tempfile.TemporaryDirectory() as folder:
            parts[part](binary, Path(folder))
        print(f"   the part {part} took {time.monotonic() - began:.0f} s", flush=True)
