"""Two binaries take turns on one data directory, and each reads what both have written: exchange.py BINARY BINARY"""
import signal
import sys
import tempfile
from pathlib import Path

from harness.broker import dev
from harness.process import held, output

# Enough for journal blocks of many pages, which are written with direct I/O.
RECORDS, RECORD_BYTES = 2000, 1000


def main(*binaries: str) -> None:
    written = ""
    with tempfile.TemporaryDirectory() as folder:
        # After a kill the next binary replays the journal, and after a stop it loads the checkpoint.
        for turn, ending in enumerate([signal.SIGKILL] * 2 + [signal.SIGTERM] * 3):
            broker = dev(binaries[turn % 2], Path(folder))
            with broker:
                new = "".join(f"{turn} {it} ".ljust(RECORD_BYTES, "x") + "\n" for it in range(RECORDS))
                broker.seedlog("produce", "both", "--transactional-id", "writer", text=new)
                written += new
                assert broker.seedlog("consume", "both", "--until-end") == written
                assert broker.seedlog("consume", "both", "--until-end", "--group", "reader", "--accept-loss") == new
                broker.stop(ending)
            output([binaries[1 - turn % 2], "check", str(broker.data)])
    held("each binary opens the other's directory after a kill and after a stop, with its transactions and its group")


if __name__ == "__main__":
    main(*sys.argv[1:])
