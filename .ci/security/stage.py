"""Runs the parts of the stage. Usage: stage.py SEEDLOG [PART...]"""
import sys
import tempfile
from pathlib import Path

import logins
import rights
import tools

PARTS = {"rights": rights.compare, "tools": tools.manage, "clients": logins.round_trips}

if __name__ == "__main__":
    binary, *chosen = sys.argv[1:]
    if unknown := set(chosen) - set(PARTS):
        sys.exit(f"there is no part {', '.join(unknown)}; there are: {' '.join(PARTS)}")
    for part in chosen or PARTS:
        with tempfile.TemporaryDirectory() as folder:
            PARTS[part](binary, Path(folder))
