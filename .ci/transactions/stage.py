"""Runs the parts of the stage. Usage: stage.py SEEDLOG [PART...]"""
import logging
import sys
import tempfile
import time
from pathlib import Path

import exactly_once
import flink
import shells
import source
import tools

PARTS = {
    "clients": shells.run_all,
    "tools": tools.run,
    "connect": source.run,
    "flink": flink.run,
    "faults": exactly_once.run,
}

if __name__ == "__main__":
    binary, *chosen = sys.argv[1:]
    if unknown := set(chosen) - set(PARTS):
        sys.exit(f"there is no part {', '.join(unknown)}; there are: {' '.join(PARTS)}")
    # librdkafka reports each attempt to reach a broker that is down.
    logging.getLogger("clients").addHandler(logging.NullHandler())
    for part in chosen or PARTS:
        began = time.monotonic()
        with tempfile.TemporaryDirectory() as folder:
            PARTS[part](binary, Path(folder))
        print(f"   the part {part} took {time.monotonic() - began:.0f} s", flush=True)
