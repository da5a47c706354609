"""Paste the `sh` blocks of each document into one shell, as its reader would.

Every command must succeed, and the next block follows once all that a block's `# prints: TEXT` promise has appeared.
"""
import os
import re
import subprocess
import sys
import tempfile
import time

END = "the block is over"


def paste(shell, output, block):
    """What is wrong with this block, or None."""
    wanted, seen = re.findall(r"# prints: (.*)", block), ""
    # In braces the shell reads all of it before a command can.
    os.write(shell.stdin.fileno(), f"{{\n{block}}} </dev/null; echo {END}\n".encode())
    goes_on, until = re.search(r" &( |$)", block, re.M), time.monotonic() + 120
    while END not in seen or (goes_on and not all(it in seen for it in wanted)):
        has_ended = shell.poll() is not None
        more = output.read()
        if time.monotonic() > until or (has_ended and not more):
            return f"it fails or hangs after:\n{seen}"
        if not more:
            time.sleep(0.02)
        seen += more.decode(errors="replace")
    return next((f"{it!r} is not in:\n{seen}" for it in wanted if it not in seen), None)


def verdicts(blocks):
    """Those of the blocks up to the first that is wrong."""
    command = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc", "bash", "-c", "ip link set lo up && exec bash -e"]
    # The output is a file, because a consumer in a group refuses a pipe.
    with (tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder, tempfile.NamedTemporaryFile("ab") as written,
          open(written.name, "rb", buffering=0) as output):
        shell = subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE, stdout=written, stderr=subprocess.STDOUT)
        found = []
        while len(found) < len(blocks) and not any(found):
            found.append(paste(shell, output, blocks[len(found)]))
        shell.kill()
        shell.wait()
        return found


for doctored in "seedlog topic lsd\ntrue\n", "echo hello  # prints: world\n":
    assert any(verdicts([doctored])), f"{doctored!r} passes"
for name in sys.argv[1:]:
    with open(name, encoding="utf-8") as file:
        blocks = re.findall(r"^```sh\n(.*?)^```", file.read(), re.M | re.S)
    for block, wrong in zip(blocks, verdicts(blocks)):
        print(f"   {name} | {block.splitlines()[0].split('#')[0].strip()} | {wrong or 'held'}", flush=True)
        if wrong:
            sys.exit(1)
