"""Runs the parts of the stage. Usage: stage.py SEEDLOG [PART...]"""
import applications
import divergence
import faults
import rights
import standby
from harness.parts import Parts, run_parts

PARTS: Parts = {
    "rights": rights.run,
    "divergence": divergence.run,
    "applications": applications.run,
    "standby": standby.run,
    "faults": faults.run,
}

if __name__ == "__main__":
    run_parts(PARTS, {})
