"""Runs the parts of the stage. Usage: stage.py SEEDLOG [PART...]"""
import kafka_tools
import power_cuts
import replay
import servers
from harness.parts import Parts, run_parts

PARTS: Parts = {
    "tools": kafka_tools.run,
    "minio": servers.minio,
    "azurite": servers.azurite,
    "gcs": servers.gcs,
    "power": power_cuts.run,
    "faults": replay.run,
}

if __name__ == "__main__":
    run_parts(PARTS, {})
