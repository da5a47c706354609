"""An idempotent producer and the members of a group, which write down what they see."""
import logging
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

from broker import wait_until

TOPIC = "faults"
PARTITIONS = range(6)
RATE = 200  # records a second and partition
# With librdkafka's defaults a client waits a minute for a paused broker, and up to 10 s before it dials one again.
IMPATIENT = {"socket.timeout.ms": 1500, "socket.connection.setup.timeout.ms": 1500,
             "topic.metadata.refresh.interval.ms": 500, "reconnect.backoff.max.ms": 200}


def settings(bootstrap):
    return {"bootstrap.servers": bootstrap, "logger": logging.getLogger("clients"), **IMPATIENT}


def placed(message):
    return {"partition": message.partition(), "offset": message.offset(), "value": int(message.value())}


class Traffic:
    def __init__(self, bootstrap):
        self.settings = settings(bootstrap)
        self.events = []
        self.sent = 0  # to each partition
        self.read = [set() for _ in PARTITIONS]  # values, by the group
        self.times = [[] for _ in PARTITIONS]  # when each record was sent, and acknowledged
        self.failures = []
        self.sends = self.runs = True
        pool = ThreadPoolExecutor(3)
        self.jobs = [pool.submit(job) for job in (self.produce, self.take_part, self.take_part)]

    def wait_until(self, what, condition):
        """A client's own failure is told rather than the wait that it brings about."""
        def look():
            for job in self.jobs:
                if job.done():
                    job.result()
            assert not self.failures, f"records were given up: {self.failures[:3]}"
            return condition()
        return wait_until(what, look, 120)

    def produce(self):
        producer = Producer({**self.settings, "enable.idempotence": True, "acks": "all"})
        due = time.monotonic()
        while self.sends and self.runs:
            now = time.monotonic()
            if now >= due:
                due += 1 / RATE
                for index in PARTITIONS:
                    self.events.append({"op": "send", "partition": index, "value": self.sent, "producer": 0})
                    producer.produce(TOPIC, b"%0100d" % self.sent, partition=index,
                                     on_delivery=lambda error, message, at=now: self.delivered(error, message, at))
                self.sent += 1
            producer.poll(0)
            time.sleep(max(0, due - time.monotonic()))
        while self.runs and producer.flush(0.1):
            pass

    def delivered(self, error, message, sent_at):
        if error:
            return self.failures.append(error)
        # librdkafka knows no offset for a batch whose success it infers from the next one's.
        if message.offset() is not None:
            self.events.append({"op": "ack", **placed(message)})
        self.times[message.partition()].append((sent_at, time.monotonic()))

    def consumer(self, more):
        return Consumer({**self.settings, "group.id": "readers", "auto.offset.reset": "earliest",
                         "fetch.wait.max.ms": 100, **more})

    def polled(self, by, positions, message):
        position = positions.get(message.partition(), message.offset())
        self.events.append({"op": "read", "by": by, "from": position, **placed(message)})
        positions[message.partition()] = message.offset() + 1

    def take_part(self):
        consumer = self.consumer({"session.timeout.ms": 6000, "heartbeat.interval.ms": 500, "auto.commit.interval.ms": 200})
        positions = {}

        def given(_, partitions):
            for it in partitions:
                positions.pop(it.partition, None)

        consumer.subscribe([TOPIC], on_assign=given)
        while self.runs:
            message = consumer.poll(0.1)
            if message is not None and message.error():
                logging.warning("a member: %s", message.error())
            elif message is not None:
                self.polled("group", positions, message)
                self.read[message.partition()].add(int(message.value()))
        consumer.close()

    def goes_on(self, what):
        """Wait until each partition has acknowledged a record that is not sent yet."""
        now = time.monotonic()
        self.wait_until(f"acknowledgements {what}", lambda: all(it and it[-1][0] > now for it in self.times))

    def is_read(self, what):
        """Wait until the group has come as far as is acknowledged now."""
        for read, acked in zip(self.read, [len(it) for it in self.times]):
            self.wait_until(f"the group {what}", lambda: acked - 1 in read)

    def stall(self, partitions, since):
        """The longest that a record of these has waited."""
        return max(acked - sent for index in partitions for sent, acked in self.times[index] if acked >= since)

    def finish(self):
        """End the clients, and read the logs. Returns the history."""
        self.sends = False
        self.wait_until("the last acknowledgement", self.jobs[0].done)
        assert all(len(it) == self.sent for it in self.times), f"not all {self.sent} are acknowledged"
        self.is_read("at the end")
        self.runs = False
        self.wait_until("the members' end", lambda: all(job.done() for job in self.jobs))
        reader = self.consumer({"enable.auto.commit": False, "enable.partition.eof": True})
        reader.assign([TopicPartition(TOPIC, index, 0) for index in PARTITIONS])
        unread, positions = set(PARTITIONS), dict.fromkeys(PARTITIONS, 0)

        def read():
            for message in reader.consume(10_000, 0.1):
                if not message.error():
                    self.polled("reader", positions, message)
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unread.discard(message.partition())
            return not unread

        self.wait_until("the logs' ends", read)
        reader.close()
        # The records of probes have higher values.
        stored = Counter(it["partition"] for it in self.events if it.get("by") == "reader" and it["value"] < self.sent)
        assert stored == dict.fromkeys(PARTITIONS, self.sent), f"{self.sent} records each, but the logs hold {stored}"
        return self.events + [{"op": "end", "partition": index, "by": by}
                              for index in PARTITIONS for by in ("group", "reader")]
