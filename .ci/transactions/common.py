"""What the parts of this stage share."""
from harness import ROOT, jvm

TOOLS = ROOT / "target/transactions"
STATE_TOPIC = "__transaction_state"
# One partition of each, so that a test can find the coordinators.
ONE_COORDINATOR = ["--config=transaction.state.log.num.partitions=1", "--config=offsets.topic.num.partitions=1"]


def java(*argv: str, jars: str = "kafka") -> list[str]:
    return jvm.java(f"{TOOLS}/classes:{TOOLS}/jars/{jars}/*", *argv)
