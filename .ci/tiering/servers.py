"""Takes an archive through its life on MinIO and on Azure's emulator. It has more keys than one page of a listing.

GCS has only a mock.
"""
import base64
import hmac
import json
import os
import socket
import threading
import urllib.request
from email.utils import formatdate
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from harness import wire
from harness.broker import dev
from harness.process import LIMIT_SECONDS, Process, attempt, free_port, held, output, wait_until
from harness.seaweedfs import KEYS, s3_flags
from harness.tiers import wait_until_archived

TOOLS = Path(__file__).resolve().parents[2] / "target/tiering"
# Each record fills an object.
RECORDS, BYTES = 1_050, 1_024
ACCOUNT = "seedlog"


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def refuses_wrong_key(binary: str, store: list[str], variable: str) -> None:
    wrong = base64.b64encode(b"this is the wrong key").decode()
    done = attempt(["env", f"{variable}={wrong}", binary, "tier", "ls", *store])
    assert done.returncode != 0 and "403" in done.stderr, done
    assert wrong not in done.stderr and "wrong key" not in done.stderr, done


def live_through(binary: str, folder: Path, store: list[str]) -> None:
    def tier(command: str) -> str:
        return output([binary, "tier", command, "-o", "json", *store])

    values = [f"{it:0{BYTES}}" for it in range(RECORDS)]
    wait_until("the bucket", lambda: attempt([binary, "tier", "ls", *store]).returncode == 0)
    with dev(binary, folder / "broker", f"--config=remote.object.bytes={BYTES}", *store) as broker:
        with wire.Connection(broker.port) as connection:
            connection.create_topic("t", 1, [("remote.storage.enable", "true"), ("local.retention.ms", "1")])
            for offset, value in enumerate(values):
                response = connection.call(wire.produce("t", [value.encode()], [0], time_ms=-1))
                assert wire.produced(response) == [(0, 0, offset)]
        wait_until_archived(binary, broker.addr, "t")
        assert broker.seedlog("consume", "t", "--until-end").split() == values
        assert json.loads(tier("check"))["objects"] == RECORDS
        broker.seedlog("topic", "rm", "t")
        wait_until("the deletion", lambda: "archive_emptied" in broker.log.read_text(), LIMIT_SECONDS)
        assert json.loads(tier("ls")) == []
        assert "remote_store_failed" not in broker.log.read_text()


def minio(binary: str, folder: Path) -> None:
    port = free_port()
    os.environ.update(KEYS)
    (folder / "minio/archive").mkdir(parents=True)
    variables = dict(zip(("MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"), KEYS.values(), strict=True))
    variables |= {"MINIO_BROWSER": "off", "MINIO_UPDATE": "off", "HOME": str(folder)}
    argv = [f"{TOOLS}/minio/bin/minio", "server", f"--address=127.0.0.1:{port}", f"{folder}/minio"]
    with Process(argv, folder / "minio.log", env=os.environ | variables):
        store = s3_flags(f"http://127.0.0.1:{port}")
        live_through(binary, folder, store)
        refuses_wrong_key(binary, store, "AWS_SECRET_ACCESS_KEY")
    held(f"MinIO stores, lists, serves and deletes {RECORDS:,} objects")


def create_container(endpoint: str, name: str, key: bytes) -> None:
    headers = {"x-ms-date": formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
    # Azure's Shared Key signs the method, eleven standard headers that are absent here, its own, and the resource.
    signed = ["PUT", *[""] * 11, *map(":".join, headers.items()), f"/{ACCOUNT}/{ACCOUNT}/{name}", "restype:container"]
    signature = base64.b64encode(hmac.digest(key, "\n".join(signed).encode(), "sha256")).decode()
    headers["Authorization"] = f"SharedKey {ACCOUNT}:{signature}"
    request = urllib.request.Request(f"{endpoint}/{name}?restype=container", headers=headers, method="PUT")
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=60).close()


def azurite(binary: str, folder: Path) -> None:
    port, key = free_port(), os.urandom(32)
    endpoint, text = f"http://127.0.0.1:{port}/{ACCOUNT}", base64.b64encode(key).decode()
    os.environ.update(AZURE_STORAGE_ACCOUNT=ACCOUNT, AZURE_STORAGE_KEY=text, AZURITE_ACCOUNTS=f"{ACCOUNT}:{text}")
    argv = [f"{TOOLS}/azurite/node_modules/.bin/azurite-blob", "--blobHost=127.0.0.1", f"--blobPort={port}"]
    argv += ["--inMemoryPersistence", "--disableTelemetry", "--silent"]
    with Process(argv, folder / "azurite.log", cwd=folder):
        wait_until("Azurite", lambda: listens(port))
        create_container(endpoint, "archive", key)
        store = ["--remote-store=az://archive/seedlog", "--remote-credentials=key", f"--remote-endpoint={endpoint}"]
        live_through(binary, folder, store)
        refuses_wrong_key(binary, store, "AZURE_STORAGE_KEY")
    held(f"Azurite stores, lists, serves and deletes {RECORDS:,} objects")


class Gcs(BaseHTTPRequestHandler):
    """The metadata server of GCS and an empty bucket. No emulator has GCS's API of XML."""

    has_account = True

    def do_GET(self) -> None:
        if self.path.startswith("/computeMetadata/"):
            status, body = 200 if self.has_account else 404, '{"access_token": "granted", "expires_in": 3600}'
        else:
            status, body = 200 if self.headers["Authorization"] == "Bearer granted" else 401, "<ListBucketResult/>"
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_: object) -> None:
        pass


def gcs(binary: str, folder: Path) -> None:
    with HTTPServer(("127.0.0.1", 0), Gcs) as mock:
        threading.Thread(target=mock.serve_forever, daemon=True).start()
        address = f"127.0.0.1:{mock.server_port}"
        argv = ["env", f"GCE_METADATA_HOST={address}", f"HOME={folder}", binary, "tier", "ls", "-o", "json"]
        argv += ["--remote-store=gs://archive", "--remote-credentials=instance", f"--remote-endpoint=http://{address}"]
        assert json.loads(output(argv)) == []
        Gcs.has_account = False
        assert f"from {address}" in (done := attempt(argv)).stderr, done
    held("a mock of GCS gets the metadata server's token, and an error names that server")
