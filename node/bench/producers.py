"""5,000 partitions with 100 idempotent producers each, beside the same load without producers.

producers.py BROKER [--rounds N]      needs the package crc32c

In a round every producer sends one batch to every partition. Then the broker is killed and started again, and every
batch of the round is sent once more: it must be recognised. Times and memory are printed, not asserted.
"""
import argparse
import os
import tempfile
import time

from bench import Broker, create, first_ack, wire

PARTITIONS, PRODUCERS = 5_000, 100


def peak(broker):
    """Most MB that the process has had."""
    with open(f"/proc/{broker.process.pid}/status") as status:
        return next(int(line.split()[1]) for line in status if line.startswith("VmHWM")) * 1024 / 1e6


def send(broker, sequence, idempotent):
    """One round; returns its seconds."""
    client, began = wire.Client(broker.port), time.monotonic()
    for number in range(PRODUCERS):
        producer = (number, 0, sequence) if idempotent else (-1, -1, -1)
        request = wire.produce("wide", [b"x" * 100], range(PARTITIONS), producer=producer)
        answers = {answer[1:] for answer in wire.produced(client.call(request))}
        assert answers == {(0, sequence * PRODUCERS + number)}, (sequence, number, answers)
    return time.monotonic() - began


def run(binary, rounds, idempotent):
    with tempfile.TemporaryDirectory() as data:
        broker = Broker(binary, data)
        try:
            create(broker.port, "one", 1)
            create(broker.port, "wide", PARTITIONS)
            for sequence in range(rounds):
                seconds, loaded = send(broker, sequence, idempotent), peak(broker)
                broker.kill()
                broker = Broker(binary, data)
                restart = first_ack(broker, "one")
                print(f"| {PRODUCERS * idempotent} | {sequence + 1} | {seconds:.1f} | {loaded:.0f} "
                      f"| {restart * 1e3:.0f} | {peak(broker):.0f} |", flush=True)
                if idempotent:
                    send(broker, sequence, True)
        finally:
            broker.kill()


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("binary", type=os.path.abspath)
    parser.add_argument("--rounds", type=int, default=6)
    args = parser.parse_args()
    print("| producers | round | s | peak MB | restart to the first ack, ms | peak MB of that start |")
    print("|---|---|---|---|---|---|")
    for idempotent in (True, False):
        run(args.binary, args.rounds, idempotent)
