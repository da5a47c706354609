"""Runs the parts of the stage. Usage: stage.py SEEDLOG [PART...]"""
import sys
import tempfile
import time
from pathlib import Path

import shells

PARTS = {"clients": shells.run_all}

if __name__ == "__main__":
    binary, *chosen = sys.argv[1:]
    if unknown := set(chosen) - set(PARTS):
        sys.exit(f"there is no part {', '.join(unknown)}; there are: {' '.join(PARTS)}")
    for part in chosen or PARTS:
        began = time.monotonic()
        with tempfile.TemporaryDirectory() as folder:
            PARTS[part](binary, Path(folder))
        print(f"   the part {part} took {time.monotonic() - began:.0f} s", flush=True)
