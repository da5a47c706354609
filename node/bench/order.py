"""Write node/startup.ld: the functions that a broker runs while it starts, takes a first record and idles.

order.py BROKER      a release build; needs valgrind, nm and the package crc32c

Run it again when bench.py's idle memory has crept up. A stale list is harmless: a name that matches nothing is passed
over, and a function that is not named is linked where it would have been.
"""
import os
import re
import subprocess
import sys
import tempfile
import time

from bench import HERE, create, wire

# Longer than the broker's timers at rest.
IDLE_SECONDS = 13


def called(binary, folder):
    """Mangled names of all functions that ran."""
    profile = os.path.join(folder, "profile")
    tracer = ["valgrind", "--quiet", "--tool=callgrind", "--demangle=no", f"--callgrind-out-file={profile}"]
    command = tracer + [binary, "dev", "--port", "0", "--data", os.path.join(folder, "data")]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as broker:
        port = int(re.search(r"ready on \S+:(\d+)", broker.stdout.readline())[1])
        create(port, "one", 1)
        [(_, error, _)] = wire.produced(wire.Client(port).call(wire.produce("one", [b"x"], [0])))
        assert error == 0, error
        time.sleep(IDLE_SECONDS)
        broker.terminate()
        broker.communicate()
    with open(profile) as lines:
        return set(re.findall(r"^c?fn=\(\d+\) ([^'\s]+)", lines.read(), re.M))


def pattern(name):
    """A v0 name (RFC 2603) without what changes from build to build: numbers of copies, hashes of crates, and
    back references, which are positions in the name and so move with the length of a hash."""
    name = re.sub(r"(\.(llvm|part|isra|constprop))?\.\d+$", "*", name)
    name = re.sub(r"Cs[0-9a-zA-Z]{9,11}_", "Cs*_", name)
    return re.sub(r"B[0-9a-zA-Z]{1,2}_", "B*_", name)


def main(binary):
    with tempfile.TemporaryDirectory() as folder:
        ran = called(binary, folder)
    symbols = subprocess.check_output(["nm", "--defined-only", binary], text=True)
    own = {line.split()[-1] for line in symbols.splitlines()}
    patterns = sorted({pattern(name) for name in ran & own})
    with open(os.path.join(HERE, "../startup.ld"), "w") as out:
        out.write("/* Written by bench/order.py; build.rs says what for. */\nSECTIONS { .text.startup : {\n")
        out.writelines(f"*(.text*.{it})\n" for it in patterns)
        out.write("} } INSERT BEFORE .text;\n")
    print(f"{len(patterns)} patterns for {len(ran & own)} functions")


if __name__ == "__main__":
    main(sys.argv[1])
