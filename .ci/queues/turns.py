"""Three curl workers and three idle Kafka clients share paced jobs. Neither kind may starve the other."""
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.clients import Writer
from harness.cluster import Cluster
from harness.process import LIMIT_SECONDS, free_port, held, output, wait_until
from workers import PROGRAMS, Printed, start

JOBS, PAUSE_SECONDS = 300, 0.04


def curl_worker(queue: str, topic: str, offsets: list[int], is_over: threading.Event) -> None:
    curl = ["curl", "--silent", "--show-error", "--fail-with-body", "--noproxy", "*"]
    while not is_over.is_set():
        for it in json.loads(output([*curl, "-X", "POST", f"{queue}/topics/{topic}/receive?timeout=2000"])):
            output([*curl, f"{queue}/acknowledge", "--json", json.dumps({"accept": [it["receipt"]]})])
            offsets.append(it["offset"])


def share_jobs(brokers: Cluster, urls: list[str], partitions: int) -> None:
    name = f"paced-{partitions}"
    brokers.create(name, partitions)
    brokers.seedlog("group", "config", name, "share.auto.offset.reset=earliest", "share.heartbeat.interval.ms=500")
    by_curl: list[int] = []
    is_over, writer = threading.Event(), Writer(brokers.addresses, name)
    argv = [*PROGRAMS["confluent-kafka"], brokers.addresses, name, name, "3"]
    with start(argv, brokers.folder / f"{name}.log") as clients, ThreadPoolExecutor() as pool:
        curls = [pool.submit(curl_worker, f"{it}/queues/{name}", name, by_curl, is_over) for it in urls]
        try:
            first = brokers.brokers[1]
            wait_until("three members", lambda: "members=3" in first.attempt("group", "describe", name).stdout)
            for nth in range(JOBS):
                writer.send(value="accept", partition=nth % partitions)
                writer.flush()
                time.sleep(PAUSE_SECONDS)
            wait_until("all jobs", lambda: len(by_curl) + Printed.by([clients]).total("got") >= JOBS, LIMIT_SECONDS)
        finally:
            is_over.set()
            for it in curls:
                it.result()
    share = f"curl gets {len(by_curl)} of {JOBS} jobs of {partitions} partitions, beside Kafka clients"
    assert JOBS / 4 <= len(by_curl) <= JOBS * 3 / 4, share
    held(share)


def run(binary: str, folder: Path) -> None:
    brokers = Cluster(binary, folder)
    urls = [f"http://127.0.0.1:{free_port()}" for _ in brokers.brokers]
    for broker, url in zip(brokers.brokers.values(), urls, strict=True):
        broker.options.append(f"--listener={url}")
    with brokers:
        for partitions in 1, 3:
            share_jobs(brokers, urls, partitions)
