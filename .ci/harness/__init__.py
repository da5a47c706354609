"""What the stages and the benchmarks share. Only `wire`, `share` and `clients` need more than the standard library."""
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# The package builds on broker.py, wire.py and traffic.py, which import each other by their bare names.
sys.path += [str(ROOT / ".ci" / it) for it in ("clients", "power", "cluster")]
