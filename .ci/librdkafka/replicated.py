"""The brokers for the cases whose topics have three replicas."""
from pathlib import Path

from harness import cluster

SHARE_GROUPS = {f"{number:04}" for number in range(170, 186)}
REPLICATED = {"0103", "0135", *SHARE_GROUPS}


class ThreeAsOne(cluster.Cluster):
    """Three running brokers, which suite.py uses like one."""

    def __init__(self, binary: str, folder: str, options: list[str]) -> None:
        super().__init__(binary, Path(folder), options)
        self.addr = self.addresses
        self.start()

    def path(self, name: str) -> Path:
        """A file of the first broker that has not stopped well."""
        return next(it for it in self.brokers.values() if it.is_started).folder / name


# suite.py imports this name.
Cluster = ThreeAsOne
