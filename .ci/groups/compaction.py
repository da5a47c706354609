"""Keys are rewritten and deleted in all five codecs, and the broker is killed while its cleaner works."""
import glob
import os
import random
import re
import signal
import time

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition

import judges
from broker import wait_until

CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
KEYS = 6000
RECORDS_PER_CODEC = 800
# A pass of the cleaner over all keys then takes about half a second, in which it can be caught.
SLOW_DISK = 2_000_000
CONFIGS = {"cleanup.policy": "compact", "internal.segment.bytes": "131072", "segment.ms": "1000",
           "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": "2000"}
CLEANED = re.compile(r"\d+\.\d+\.")


class Log:
    """A compacted partition, and all that was ever written to it."""

    def __init__(self, scene, chance):
        self.scene, self.chance, self.written = scene, chance, {}
        scene.create(scene.name, 1, CONFIGS.items())
        self.settings = {"bootstrap.servers": scene.broker.addr, "log_level": 2}

    def write(self, codec, records):
        def delivered(error, message):
            if not error:
                self.written[message.offset()] = (message.key(), message.value())

        wanted = len(self.written) + len(records)
        producer = Producer(self.settings | {"compression.type": codec, "enable.idempotence": True,
                                             "batch.num.messages": 100})
        for key, value in records:
            producer.produce(self.scene.name, value, key, partition=0, on_delivery=delivered)
        producer.flush(60)
        assert len(self.written) == wanted, f"{wanted - len(self.written)} records in {codec} were not acknowledged"

    def rewrite(self):
        for codec in self.chance.sample(CODECS, len(CODECS)):
            # Half of a value is zeroes: librdkafka sends a batch plainly if compressing does not shrink it.
            self.write(codec, [(b"key-%d" % self.chance.randrange(KEYS),
                                None if self.chance.random() < 0.1 else self.chance.randbytes(100) + bytes(100))
                               for _ in range(RECORDS_PER_CODEC)])

    def read(self):
        """All records, judged."""
        consumer = Consumer(self.settings | {"group.id": "unused", "enable.auto.commit": False, "check.crcs": True,
                                             "enable.partition.eof": True, "fetch.wait.max.ms": 10})
        consumer.assign([TopicPartition(self.scene.name, 0, OFFSET_BEGINNING)])
        read = []
        while (message := consumer.poll(60)) is not None and not message.error():
            read.append((message.offset(), message.key(), message.value()))
        consumer.close()
        assert message is not None, f"the reader stalled after {len(read)} records"
        assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
        assert message.offset() == max(self.written) + 1, f"the log ends at {message.offset()}"
        judges.last_values(self.written, read)
        return read

    def cleaners_files(self):
        """{name: size} of the files that only the cleaner writes."""
        (folder,) = glob.glob(self.scene.broker.path(f"data/topics/{self.scene.name}-0.*")) or [None]
        sizes = {}
        for entry in os.scandir(folder) if folder else ():
            try:
                if CLEANED.match(entry.name):
                    sizes[entry.name] = entry.stat().st_size
            except FileNotFoundError:
                continue
        return sizes


def catch_the_cleaner(log, steps):
    """What the cleaner was just seen to do, at its so-manieth step from now; None if it went idle before."""
    before, seen = log.cleaners_files(), None
    end = time.monotonic() + 15
    while steps and time.monotonic() < end:
        time.sleep(0.003)
        now = log.cleaners_files()
        if grown := sorted(name for name, size in now.items() if before.get(name) != size):
            seen, steps, end = f"{grown[-1]} has {now[grown[-1]]} bytes", steps - 1, time.monotonic() + 1
        before = now
    return None if steps else seen


def run(scene, kills):
    seed = random.randrange(1 << 32)
    scene.say(f"seed {seed}")
    scene.start_broker({}, ["--disk-bytes-per-second", str(SLOW_DISK)])
    log = Log(scene, random.Random(seed))
    log.rewrite()
    for kill in range(1, kills + 1):
        def at_work():
            log.rewrite()
            return catch_the_cleaner(log, log.chance.randint(1, 6))

        seen = wait_until("the cleaner at work", at_work, 120)
        scene.broker.stop(signal.SIGKILL)
        scene.say(f"kill -9 number {kill}, while the cleaner wrote: {seen}")
        scene.broker.start()
        log.read()

    def only_last_values():
        """The marks make the segments before them old. The cleaner may leave the marks themselves alone."""
        log.write("none", [(b"mark", b"mark")])
        read = [record for record in log.read() if record[1] != b"mark"]
        if len(read) == len({key for _, key, value in read if value is not None}):
            return len(read)
        catch_the_cleaner(log, 1)

    left = wait_until("one record for each key, and no tombstone", only_last_values, 120)
    tombstones = sum(value is None for _, value in log.written.values())
    return (f"{kills} kills, {len(log.written)} records in {len(CODECS)} codecs with {tombstones} tombstones "
            f"compacted to the last values of {left} keys")
