"""What clients saw, in the order of time, for the simulator's black box (`seedlog-sim judge`, docs/simulation.md)."""
import json
import os
import subprocess

SIM = os.path.abspath(os.environ.get("SEEDLOG_SIM", "target/release/seedlog-sim"))


def verdict(events, path):
    with open(path, "w") as file:
        file.writelines(json.dumps(it) + "\n" for it in events)
    done = subprocess.run([SIM, "judge", path], stdout=subprocess.PIPE, text=True)
    assert done.returncode == (0 if done.stdout.startswith("holds") else 1), done
    return done.stdout.strip()


def doctored(events):
    """Copies of a partition's good history, each with the rule that it breaks."""
    last = [it for it in events if it["op"] == "read"][-1]
    beyond = {**last, "from": last["offset"] + 1, "offset": last["offset"] + 1}
    yield "lost", [it for it in events if it is not last]
    yield "lost", [it for it in events if (it.get("by"), it.get("offset")) != ("group", 1)]
    yield "lost", [*events, {**last, "from": 0}]
    yield "duplicated", [*events, beyond]
    yield "never-sent", [*events, {**beyond, "value": last["value"] + 1}]
    yield "changed", [*events, {**last, "value": 0}]
    yield "reordered", [*events, {**last, "from": last["offset"] + 1}]
    yield "reordered", [{**it, "offset": it["offset"] ^ 1} if it["op"] == "ack" else it
                        for it in events if it["op"] != "read"]


def judge(events, folder):
    """The history must hold, and no doctored copy of it. Returns what was counted."""
    held = verdict(events, os.path.join(folder, "history.ndjson"))
    assert held.startswith("holds"), held
    for count, (rule, copy) in enumerate(doctored([it for it in events if it["partition"] == 0]), 1):
        found = verdict(copy, os.path.join(folder, "doctored.ndjson"))
        assert found.startswith(f"fails {rule}:"), f"the judge does not see {rule}: {found}"
    return f"the history {held}; {count} doctored ones are rejected"
