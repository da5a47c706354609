"""The checkout's folders. Importing this module makes the package .ci/harness importable."""

import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
TARGET = HERE.parents[1] / "target"
sys.path.append(str(HERE.parents[1] / ".ci"))
