"""Runs the parts of the stage. Usage: stage.py SEEDLOG [PART...]"""
import comparison
import faults
import outcomes
import power_cuts
import turns
from harness.parts import Parts, run_parts

PARTS: Parts = {
    "clients": outcomes.run,
    "kafka": comparison.run,
    "turns": turns.run,
    "faults": faults.run,
    "power": power_cuts.run,
}

if __name__ == "__main__":
    run_parts(PARTS, {})
