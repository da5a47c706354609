"""Runs the parts of the stage. Usage: stage.py SEEDLOG [PART...]"""
import avro_comparison
import exchange
import protoc_comparison
import registrations
from harness.parts import Parts, run_parts

PARTS: Parts = {
    "clients": exchange.run,
    "avro": avro_comparison.run,
    "protobuf": protoc_comparison.run,
    "faults": registrations.run,
}

if __name__ == "__main__":
    run_parts(PARTS, {})
