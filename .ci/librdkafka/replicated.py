"""The brokers for the cases whose topics have three replicas."""
import signal
from pathlib import Path

from faults import found

REPLICATED = {"0103"}


class Cluster:
    """Three brokers that a case uses like one."""

    def __init__(self, binary: str, folder: str, options: list[str]) -> None:
        Path(folder).mkdir()
        self.brokers = found(binary, folder, options)
        self.addr = ",".join(it.addr for it in self.brokers)
        # The log of the broker that was stopped last, which is the one that failed if any did.
        self.path = self.brokers[0].path

    def stop(self, sig: signal.Signals) -> None:
        for broker in self.brokers:
            self.path = broker.path
            broker.stop(sig)
