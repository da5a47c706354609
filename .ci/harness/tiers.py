"""Where the records of a tiered topic are, as `seedlog topic describe` reports it."""
import json
from typing import Any

from harness.process import LIMIT_SECONDS, attempt, wait_until


def tiers(binary: str, addresses: str, topic: str) -> list[dict[str, Any]]:
    """One entry for each partition, or none if the brokers cannot tell now."""
    done = attempt([binary, "topic", "describe", topic, "-o", "json", "-b", addresses])
    return list(json.loads(done.stdout)["archive"]["partitions"]) if done.returncode == 0 else []


def wait_until_archived(binary: str, addresses: str, topic: str) -> None:
    """Waits until only the store has the topic's records."""
    def is_archived() -> bool:
        found = tiers(binary, addresses, topic)
        return bool(found) and all(it["local_bytes"] == 0 for it in found)

    wait_until(f"disks without {topic}", is_archived, LIMIT_SECONDS)
