"""Runs the parts of the stage. Usage: stage.py SEEDLOG [PART...]"""
import sys
import tempfile
import time
from pathlib import Path

import flood
import logins
import migration
import refusals
import rights
import tools

PARTS = {
    "rights": rights.compare, "tools": tools.manage, "clients": logins.round_trips,
    "reauthentication": logins.reauthenticate, "refusals": refusals.refuse, "flood": flood.flood,
    "migration": migration.migrate,
}

if __name__ == "__main__":
    binary, *chosen = sys.argv[1:]
    if unknown := set(chosen) - set(PARTS):
        sys.exit(f"there is no part {', '.join(unknown)}; there are: {' '.join(PARTS)}")
    for part in chosen or PARTS:
        began = time.monotonic()
        with tempfile.TemporaryDirectory() as folder:
            PARTS[part](binary, Path(folder))
        print(f"   the part {part} took {time.monotonic() - began:.0f} s", flush=True)
