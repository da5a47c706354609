"""SeaweedFS's S3 server on loopback. `need_seaweedfs` installs it."""
import json
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from harness.process import Process, free_port, get, wait_until

WEED = Path(__file__).resolve().parents[2] / "target/seaweedfs/bin/weed"
KEYS = {"AWS_ACCESS_KEY_ID": "seedlog-test", "AWS_SECRET_ACCESS_KEY": "only-for-this-test"}


def s3_flags(endpoint: str) -> list[str]:
    """Makes the bucket `archive` a broker's remote store. Its environment needs `KEYS`."""
    return ["--remote-store=s3://archive/seedlog", "--remote-credentials=key", f"--remote-endpoint={endpoint}"]


class SeaweedFs:
    """The command of a server that runs in `folder`. One key has all rights, and anybody may read."""

    def __init__(self, folder: Path, key_id: str, secret: str) -> None:
        identities = [
            {"name": key_id, "credentials": [{"accessKey": key_id, "secretKey": secret}], "actions": ["Admin"]},
            {"name": "anonymous", "actions": ["Read", "List"]},
        ]
        servers = ("master", "volume", "filer", "s3")
        ports = {f"{server}.{kind}": free_port() for server in servers for kind in ("port", "port.grpc")}
        (folder / "weed").mkdir()
        (folder / "s3.json").write_text(json.dumps({"identities": identities}))
        self.argv = [str(WEED), "server", "-dir=weed", "-ip=127.0.0.1", "-master.telemetry=false"]
        self.argv += ["-master.volumeSizeLimitMB=256", "-volume.max=64", "-volume.minFreeSpace=0"]
        self.argv += ["-filer.localSocket=filer", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"]
        self.argv += ["-s3.localSocket=s3", *(f"-{name}={port}" for name, port in ports.items())]
        self.endpoint = f"http://127.0.0.1:{ports['s3.port']}"

    def answers(self) -> bool:
        try:
            get(f"{self.endpoint}/status")
        except OSError:
            return False
        return True


@contextmanager
def seaweedfs(folder: Path) -> Iterator[tuple[Process, str]]:
    """Runs a server, and puts its key into the environment. Yields its process and its endpoint."""
    os.environ.update(KEYS)
    server = SeaweedFs(folder, *KEYS.values())
    with Process(server.argv, folder / "weed.log", cwd=folder) as process:
        wait_until("the S3 server", server.answers)
        yield process, server.endpoint
