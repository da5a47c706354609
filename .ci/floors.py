"""floors.py LOG: counts the passed tests of each crate in the output of `cargo test --workspace`."""

import json
import re
import subprocess
import sys
from collections import Counter
from pathlib import Path

# A crate must pass at least so many tests, so that none drop out unseen.
FLOORS = {
    "base": 45,
    "chaos": 10,
    "cli": 52,
    "client": 22,
    "core": 650,
    "disk": 48,
    "format2": 8,
    "handle": 5,
    "http": 10,
    "net": 235,
    "node": 395,
    "offline": 3,
    "remote": 4,
    "schema": 44,
    "server": 33,
    "sim": 400,
    "test": 1,
}
# A floor that the count exceeds by more than this share, and by more than a few tests, guards too little.
SLACK = 0.1
SLACK_TESTS = 5
BROKER_LOG_LINE = re.compile(r"^\d{4}-\d\d-\d\dT\S+ +(DEBUG|INFO|WARN|ERROR) .*", re.MULTILINE)


def crates_by_binary() -> dict[str, str]:
    """The folder of each test binary's crate. Several crates call theirs `all`, so only cargo knows."""
    command = ["cargo", "test", "--quiet", "--workspace", "--no-run", "--message-format", "json"]
    messages = map(json.loads, subprocess.check_output(command, text=True).splitlines())
    binaries = (it for it in messages if it.get("executable"))
    return {Path(it["executable"]).name: Path(it["manifest_path"]).parent.name for it in binaries}


def passed_by_crate(log: str) -> Counter[str]:
    crates = crates_by_binary()
    passed: Counter[str] = Counter()
    crate = ""
    for line in log.splitlines():
        if binary := re.match(r" +Running .*/(\S+)\)$", line):
            crate = crates[binary[1]]
        elif library := re.match(r" +Doc-tests seedlog_(\w+)$", line):
            crate = library[1]
        elif result := re.match(r"test result: ok\. (\d+) passed", line):
            passed[crate] += int(result[1])
    return passed


def verdict(count: int, floor: int) -> str:
    if count < floor:
        return "TOO FEW"
    if count > floor + max(floor * SLACK, SLACK_TESTS):
        return "RAISE THE FLOOR in .ci/floors.py"
    return "held"


def main(path: str) -> bool:
    log = Path(path).read_text(errors="replace")
    passed = passed_by_crate(log)
    failed = False
    for crate in sorted(FLOORS.keys() | passed.keys()):
        floor = FLOORS.get(crate, 0)
        outcome = verdict(passed[crate], floor)
        failed |= outcome != "held"
        print(f"| {crate} | {passed[crate]} tests | at least {floor} | {outcome}")
    if noise := BROKER_LOG_LINE.search(log):
        print(f"   a passing test has printed a broker's log: {noise[0]}")
    return failed or noise is not None


if __name__ == "__main__":
    sys.exit(main(sys.argv[1]))
