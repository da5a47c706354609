"""The types of the pytest fixtures `seedlog_broker` and `seedlog_cluster`."""
from seedlog._servers import Broker, Cluster, SeedlogError

__all__ = ["Broker", "Cluster", "SeedlogError"]
