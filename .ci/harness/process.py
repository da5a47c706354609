"""Runs programs, waits for them, and reads what they cost."""
import re
import signal
import subprocess
import sys
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, cast

import broker

LIMIT_SECONDS = 180
# A server may not have bound its port yet when the next one is chosen.
TAKEN: set[int] = set()

bound: Callable[[Sequence[str]], list[str]] = broker.bound


def wait_until[T](what: str, condition: Callable[[], T | None], limit: float = 60) -> T:
    """Returns the condition's first true value."""
    return cast(T, broker.wait_until(what, condition, limit))


def free_port() -> int:
    """A port that no earlier call has returned."""
    while (port := int(broker.free_port())) in TAKEN:
        pass
    TAKEN.add(port)
    return port


def held(what: str) -> None:
    """Prints a line that .ci/run counts."""
    print(f"   {what} | held", flush=True)


def attempt(argv: Sequence[str], text: str = "", limit: float = LIMIT_SECONDS) -> subprocess.CompletedProcess[str]:
    """Runs a program to its end, with `text` as its input."""
    return subprocess.run(bound(argv), input=text, capture_output=True, text=True, timeout=limit)


def output(argv: Sequence[str], text: str = "", limit: float = LIMIT_SECONDS) -> str:
    """Runs a program that must succeed."""
    done = attempt(argv, text, limit)
    assert done.returncode == 0, f"{argv} ended with {done.returncode}:\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout


def get(url: str, limit: float = 60) -> str:
    """Asks no proxy, since the servers run on this machine."""
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=limit) as page:
        return str(page.read().decode())


def cpu_seconds(pid: int) -> float:
    """The time of all threads. The process's CPU clock (clock_getcpuclockid(3)) is finer than the ticks in /proc."""
    return time.clock_gettime((~pid << 3) | 2)


def resident_bytes(pid: int, field: str = "VmRSS") -> int:
    return int(re.findall(rf"{field}:\s+(\d+) kB", Path(f"/proc/{pid}/status").read_text())[0]) << 10


@contextmanager
def repeating(step: Callable[[], None], per_second: int) -> Iterator[None]:
    """Repeats the step in the background while the block runs."""
    over = threading.Event()
    errors: list[Exception] = []

    def repeat() -> None:
        try:
            while not over.wait(1 / per_second):
                step()
        except Exception as error:
            errors.append(error)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()
        if errors:
            raise errors[0]


class Process:
    """A program that runs in the background, at most as long as the thread that starts it.

    `with` starts and kills it, and prints the end of its log after a failure. A stage may change `prefix`, `binary`
    and `options` before any start.
    """

    process: subprocess.Popen[bytes]

    def __init__(self, argv: Sequence[str], log: Path, **popen: Any) -> None:
        self.binary, *self.options = argv
        self.prefix: list[str] = []
        self.log, self.out, self.popen = log, log, popen
        self.is_started = False

    def __enter__(self) -> Process:
        self.start()
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        if failure:
            print(self.log_end(), file=sys.stderr, flush=True)
        self.kill()

    def start(self) -> None:
        argv = bound([*self.prefix, self.binary, *self.options])
        with self.log.open("ab") as log, self.out.open("ab") as out:
            self.printed_before = out.tell()
            self.process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=out, stderr=log, **self.popen)
        self.is_started = True

    def check(self) -> None:
        """Fails if the program has ended by itself."""
        assert not self.is_started or self.process.poll() is None, self.how_it_ended()

    def stop(self, sig: signal.Signals) -> None:
        """Fails unless the signal is what ends the program."""
        assert self.process.poll() is None, self.how_it_ended()
        self.process.send_signal(sig)
        assert self.process.wait(60) == (0 if sig == signal.SIGTERM else -sig), self.how_it_ended()
        self.is_started = False

    def kill(self) -> None:
        if self.is_started:
            self.process.kill()
            self.process.wait()
        self.is_started = False

    def printed(self) -> str:
        """The standard output since the last start."""
        return self.out.read_bytes()[self.printed_before:].decode(errors="replace")

    def has_printed(self, words: str) -> bool:
        assert self.process.poll() is None, self.how_it_ended()
        return words in self.printed()

    def log_end(self) -> str:
        """Leaves out the frames of Java's stack traces."""
        text = self.log.read_text(errors="replace") if self.log.exists() else ""
        lines = [it[:300] for it in text.splitlines() if not it.startswith("\t")]
        return "\n".join([f"The end of {self.log}:", *lines[-25:]])

    def how_it_ended(self) -> str:
        return f"{self.binary} ended with {self.process.returncode}. {self.log_end()}"
