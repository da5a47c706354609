"""Runs the parts of the stage. Usage: stage.py SEEDLOG [--short | PART...]"""
from functools import partial

import broker_keys
import chains
import flood
import logins
import refusals
import rights
import securing
import tools
from harness.parts import Parts, run_parts

PARTS: Parts = {
    "rights": rights.compare, "tools": tools.manage, "clients": logins.round_trips,
    "reauthentication": logins.reauthenticate, "refusals": refusals.refuse, "flood": flood.flood,
    "chains": chains.compare, "keys": broker_keys.compare, "migration": securing.migrate,
}
SHORT: Parts = {
    "clients": partial(logins.round_trips, clients=logins.PYTHON_CLIENTS), "denials": logins.denials,
    "refusals": partial(refusals.refuse, has_jvm=False),
}

if __name__ == "__main__":
    run_parts(PARTS, SHORT)
