"""One process of Seedlog."""
import os
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from harness.process import LIMIT_SECONDS, Process, attempt, free_port, output, wait_until


class Partition(NamedTuple):
    leader: int
    epoch: str
    replicas: list[str]
    isr: list[str]


class Broker(Process):
    """Runs `seedlog OPTIONS` in `folder`, which also gets its log. Clients reach it at `addr`.

    `with` also waits until it is ready. `start` does not, because a voter is not ready without the others.
    """

    def __init__(self, binary: str | Path, folder: Path, addr: str, options: Sequence[str]) -> None:
        folder.mkdir(parents=True, exist_ok=True)
        super().__init__([os.path.abspath(binary), *options], folder / "err", cwd=folder)
        self.folder, self.data, self.out = folder, folder / "data", folder / "out"
        self.addr, self.port = addr, int(addr.split(":")[1])

    def __enter__(self) -> Broker:
        self.start()
        self.wait_until_ready()
        return self

    def is_ready(self) -> bool:
        return self.has_printed("seedlog is ready")

    def wait_until_ready(self) -> None:
        wait_until("the broker's ready line", self.is_ready)

    def attempt(self, *words: str, text: str = "", limit: float = LIMIT_SECONDS) -> subprocess.CompletedProcess[str]:
        """Runs a command of the command line against this broker."""
        return attempt([self.binary, *words, "-b", self.addr], text, limit)

    def seedlog(self, *words: str, text: str = "", limit: float = LIMIT_SECONDS) -> str:
        """Runs such a command, which must succeed."""
        return output([self.binary, *words, "-b", self.addr], text, limit)

    def partitions(self, topic: str) -> list[Partition]:
        """The topic as this broker knows it, or nothing if it cannot tell."""
        lines = (it for it in self.attempt("topic", "describe", topic).stdout.splitlines() if "leader=" in it)
        rows = (dict(word.split("=") for word in it.split()[1:]) for it in lines)
        return [Partition(int(it["leader"]), it["epoch"], it["replicas"].split(","), it["isr"].split(","))
                for it in rows]


def configs(settings: Mapping[str, object]) -> list[str]:
    return [f"--config={name}={value}" for name, value in settings.items()]


def dev(binary: str | Path, folder: Path, *options: str) -> Broker:
    """`seedlog dev` on a free port."""
    port = str(free_port())
    return Broker(binary, folder, f"127.0.0.1:{port}", ["dev", "--port", port, "--data", f"{folder}/data", *options])


def server(binary: str | Path, folder: Path, addr: str, *options: str) -> Broker:
    """`seedlog start`. The options must open a listener at `addr`."""
    return Broker(binary, folder, addr, ["start", f"--data={folder}/data", "--format-if-empty", *options])
