"""Runs `seedlog dev` and `seedlog chaos`. Their logs go to this process's standard error."""
from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from itertools import takewhile
from typing import Any

# Longer than a broker's --stop-max-seconds, and than the 60 s in which a cluster's replicas must catch up.
STOP_SECONDS = 90
# A flag overrides these variables.
BROKER_DEFAULTS = {
    "SEEDLOG_PORT": "0",
    "SEEDLOG_SHARDS": "1",
    "SEEDLOG_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
    "SEEDLOG_OFFSETS_TOPIC_NUM_PARTITIONS": "1",
    "SEEDLOG_TRANSACTION_STATE_LOG_NUM_PARTITIONS": "1",
}
# Ends a broker and deletes its data when the input closes, which only the death of this process does.
WATCHER = 'read -r _; kill -KILL "$1"; sleep 1; rm -rf "$2"'


class SeedlogError(Exception):
    """Seedlog has not started, has refused a fault, or has ended with an error."""


class Broker:
    """One broker without data. `bootstrap` and `registry` are for `bootstrap.servers` and `schema.registry.url`."""

    def __init__(self, bootstrap: str, registry: str = "") -> None:
        self.bootstrap, self.registry = bootstrap, registry


class Cluster:
    """Three brokers that fail on request. `bootstrap` and `registry` are as for a `Broker`."""

    def __init__(self, bootstrap: str, control: str, registry: str = "") -> None:
        self.bootstrap, self.registry, self._control = bootstrap, registry, control
        self._has_passed = False

    def fault(self, lines: str) -> None:
        """Carries out lines of a story, such as `on produce 1 lose-response`."""
        self._call("POST", "/faults", lines)

    def heal(self) -> None:
        """Ends all faults, and waits until all replicas are in sync."""
        self._call("DELETE", "/faults")

    def report(self) -> dict[str, Any]:
        """Returns the report so far. `passed` is its verdict, and `text` its form for a terminal."""
        report: dict[str, Any] = json.loads(self._call("GET", "/report"))
        return report

    def _judge(self) -> str | None:
        """Ends the faults. Returns the report's text if its verdict is a failure."""
        self.heal()
        report = self.report()
        self._has_passed = report["passed"]
        # pytest's summary shows only the first line. Errors come first among the findings.
        return None if self._has_passed else f"{report['findings'][0]['summary']}\n{report['text']}"

    def _call(self, method: str, path: str, body: str = "") -> bytes:
        # pytest loads this module for every project, and these imports are slow.
        from urllib.error import HTTPError
        from urllib.request import ProxyHandler, Request, build_opener

        request = Request(self._control + path, body.encode(), method=method)
        try:
            with build_opener(ProxyHandler({})).open(request) as response:
                return bytes(response.read())
        except HTTPError as refusal:
            with refusal:
                raise SeedlogError(json.load(refusal)["error"]) from None
        except OSError as error:
            raise SeedlogError(f"cannot reach the cluster's control API at {self._control}: {error}") from None


def find_binary() -> str:
    """Prefers the wheel's own binary to the PATH, which may lack the folder of its virtual environment."""
    from importlib import metadata

    if named := os.environ.get("SEEDLOG_BIN"):
        if not shutil.which(named):
            raise SeedlogError(f"SEEDLOG_BIN is {named!r}, which is no program")
        return named
    with suppress(metadata.PackageNotFoundError):
        for file in metadata.files("seedlog") or []:
            if file.name == "seedlog" and os.path.isfile(path := str(file.locate())):
                return path
    return "seedlog"


@contextmanager
def running(arguments: Sequence[str], variables: dict[str, str]) -> Iterator[tuple[subprocess.Popen[str], str]]:
    """Yields the process and its first line. Afterwards the process gets SIGTERM."""
    # The variables of a developer's own broker must not apply.
    inherited = {name: value for name, value in os.environ.items() if not name.startswith(("SEEDLOG_", "KAFKA_"))}
    argv, pipe = [find_binary(), *arguments], subprocess.PIPE
    with subprocess.Popen(argv, stdin=pipe, stdout=pipe, text=True, env={**inherited, **variables}) as process:
        try:
            line = process.stdout.readline() if process.stdout else ""
            if not line:
                raise ended(arguments[0], process.wait())
            yield process, line
        finally:
            # To close the input would not end a cluster, if a forked child of the test holds it too.
            process.terminate()
            with suppress(subprocess.TimeoutExpired):
                process.wait(STOP_SECONDS)
            process.kill()


def ended(command: str, code: int) -> SeedlogError:
    return SeedlogError(f"`seedlog {command}` has ended with exit code {code}. Its standard error says why.")


@contextmanager
def watched(pid: int, data: str) -> Iterator[None]:
    """Cleans up after a broker if pytest is killed. A cluster does that itself."""
    argv, null = ["/bin/sh", "-c", WATCHER, "sh", str(pid), data], subprocess.DEVNULL
    # In a session of its own, the watcher outlives a signal to pytest's group.
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=null, stderr=null, start_new_session=True) as watcher:
        try:
            yield
        finally:
            watcher.kill()


def registry_in(banner: Iterable[str]) -> str:
    """Reads the banner up to its first example. With `--no-http` it names no registry."""
    lines = takewhile(lambda line: " produce clicks " not in line, banner)
    return next((line.split()[-1] for line in lines if line.startswith("schema registry: ")), "")


@contextmanager
def broker(flags: Sequence[str]) -> Iterator[Broker]:
    with tempfile.TemporaryDirectory(prefix="seedlog-") as data:
        with running(["dev", *flags], {**BROKER_DEFAULTS, "SEEDLOG_DATA": data}) as (process, line):
            if not (found := re.match(r"seedlog is ready on (\S+), ", line)):
                raise SeedlogError(f"`seedlog dev` has printed no address: {line!r}")
            with watched(process.pid, data):
                yield Broker(found[1], registry_in(process.stdout or []))
    if process.returncode != 0:
        raise ended("dev", process.returncode)


@contextmanager
def cluster(flags: Sequence[str]) -> Iterator[Cluster]:
    with running(["chaos", *flags], {}) as (process, line):
        addresses = json.loads(line)
        yield (started := Cluster(addresses["bootstrap"], addresses["control"], addresses.get("registry", "")))
    # Code 1 is a failed verdict. It is news only after a test that has passed: a mistake as the clients' fixtures end.
    if process.returncode != 0 and (process.returncode != 1 or started._has_passed):
        raise ended("chaos", process.returncode)
