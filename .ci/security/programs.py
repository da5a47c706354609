"""How this stage runs programs."""
import subprocess
from pathlib import Path

from broker import bound

ROOT = Path(__file__).resolve().parents[2]


def java(*argv: str) -> list[str]:
    tools = ROOT / "target/security"
    # These JVMs live for seconds, too short to earn back what their optimising compiler costs.
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx512m"]
    quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
    return [*bound(["java"]), *options, quiet, "-cp", f"{tools}/classes:{tools}/jars/*", *argv]


def run(argv: list[str]) -> str:
    """Returns the output of a command that must succeed."""
    done = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=180)
    assert done.returncode == 0, f"{argv} ended with {done.returncode}:\n{done.stdout[-3000:]}{done.stderr[-3000:]}"
    return done.stdout
