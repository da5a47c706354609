"""Stories of groups and compaction, side by side: groups.py BROKER [--kills N] [STORY...]

Each story has a broker of its own and ends in one line that says what it counted.
"""
import argparse
import concurrent.futures
import functools
import os
import shutil
import signal
import sys
import tempfile
import time
import traceback

import compaction
import judges
import migration
import phases
import takeover
from scene import Scene

CLIENTS = ("confluent", "confluent-848", "kafka-python", "aiokafka", "kafkajs", "kcat")


def stories(kills):
    """The longest first, so that none is left to run alone at the end."""
    found = {"compaction": functools.partial(compaction.run, kills=kills), "migration": migration.run}
    found |= {f"takeover-{client}": functools.partial(takeover.run, client=client) for client in CLIENTS}
    found |= {"preparing": phases.preparing, "completing": phases.completing, "revoking": phases.revoking}
    for client in ("confluent", "confluent-848"):
        found[f"committing-{client}"] = functools.partial(phases.committing, client=client)
        found[f"loading-{client}"] = functools.partial(phases.loading, client=client)
    return found


def play(binary, name, story, kind=Scene):
    """Whether the story held. One that did not leaves its folder behind, with what everyone printed."""
    began = time.monotonic()
    scene = kind(binary, name, tempfile.mkdtemp(prefix=f"seedlog-groups-{name}-"))
    try:
        counted = story(scene)
        scene.broker.stop(signal.SIGTERM)
    except Exception:
        scene.say(f"FAILED, see {scene.folder}\n{traceback.format_exc()}{scene.last_words()}")
        return False
    finally:
        scene.clear()
    shutil.rmtree(scene.folder)
    scene.say(f"{counted}; {time.monotonic() - began:.0f} s | held")
    return True


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("stories", nargs="*")
    parser.add_argument("--kills", type=int, default=5, help="of the broker while its cleaner works")
    parser.add_argument("-j", type=int, default=4, help="stories at once")
    arguments = parser.parse_intermixed_args()
    # The stories run in threads, which an exception would wait for; the kernel ends the children.
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    print(f"   judges: {judges.reject_doctored_inputs()} doctored inputs rejected | held", flush=True)
    wanted = tuple(arguments.stories) or ("",)
    chosen = [(name, story) for name, story in stories(arguments.kills).items() if name.startswith(wanted)]
    assert chosen, f"no story is named {wanted}"
    with concurrent.futures.ThreadPoolExecutor(arguments.j) as pool:
        held = list(pool.map(lambda pair: play(arguments.binary, *pair), chosen))
    if not all(held):
        sys.exit(f"   {held.count(False)} of {len(held)} stories failed")


if __name__ == "__main__":
    main()
