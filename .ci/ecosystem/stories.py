"""Runs the stories one after the other, each with its own brokers: stories.py BROKER [STORY...]"""

import logging
import os
import shutil
import sys
import tempfile
import time
import traceback
from pathlib import Path

import connect
import mirror
import s3
import streams
from story import Story

STORIES = {"connect": connect.run, "s3": s3.run, "mirror": mirror.run, "streams": streams.run}


def show_logs(folder: Path) -> None:
    """Prints the end of each log, since a run in CI leaves no folder to look into."""
    for log in sorted([*folder.glob("*.log"), *folder.glob("*/err")]):
        lines = log.read_text(errors="replace").splitlines()
        errors = [it for it in lines[:-8] if " ERROR " in it or it.startswith("Caused by")]
        for line in errors[-6:] + lines[-8:]:
            print(f"{log.relative_to(folder)}: {line[:300]}")
    print(f"   folders and logs are kept in {folder}", flush=True)


def play(binary: str, name: str) -> bool:
    folder, began = Path(tempfile.mkdtemp(prefix=f"seedlog-{name}-")), time.monotonic()
    # PostgreSQL runs as another user.
    folder.chmod(0o755)
    logging.basicConfig(filename=folder / "story.log", level=logging.INFO, format="%(asctime)s %(message)s", force=True)
    story = Story(binary, folder)
    try:
        story.cluster.start()
        result = STORIES[name](story)
    except Exception:
        show_logs(folder)
        traceback.print_exc()
        print(f"   {name} | failed", flush=True)
        return False
    finally:
        story.close()
    shutil.rmtree(folder)
    print(f"   {name} | {result} | {time.monotonic() - began:.0f} s | held", flush=True)
    return True


def main(binary: str, *names: str) -> None:
    if unknown := set(names) - set(STORIES):
        sys.exit(f"there is no story {min(unknown)!r}; there are: {' '.join(STORIES)}")
    held = [play(os.path.abspath(binary), name) for name in names or STORIES]
    sys.exit(not all(held))


if __name__ == "__main__":
    main(*sys.argv[1:])
