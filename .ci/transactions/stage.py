"""Runs the parts of the stage. Usage: stage.py SEEDLOG [--short | PART...]"""
from functools import partial

import aborted
import copier
import exactly_once
import flink
import leaders
import shells
import source
import tools
from harness.parts import Parts, run_parts

PARTS: Parts = {
    "clients": shells.run,
    "leaders": leaders.run,
    "copier": copier.run,
    "aborted": aborted.run,
    "tools": tools.run,
    "connect": source.run,
    "flink": flink.run,
    "faults": exactly_once.run,
}
SHORT: Parts = {
    "clients": partial(shells.run, clients=["confluent-kafka"]),
    "leaders": partial(leaders.run, clients=["confluent-kafka"]),
}

if __name__ == "__main__":
    run_parts(PARTS, SHORT)
