"""Kafka's DumpLogSegments must find in our segment files the very records that the broker serves."""
import glob
import json
import re
import subprocess

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic

from broker import wait_until

OFFSETS = "__consumer_offsets"
OFFSETS_SEGMENT_BYTES = 1 << 20
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
RECORDS = 5000
KEYS = 700
# The types of record keys that both group protocols leave behind, by Kafka's numbers.
TYPES = {1: "offset", 2: "classic group", 3: "group epoch", 5: "member", 6: "target epoch", 7: "target",
         8: "current assignment"}
RECORD = re.compile(r"^\| offset: (\d+) .*? headerKeys: \[\](?: key: (.*?))?(?: payload: (.*))?$", re.MULTILINE)
# The tool also calls Apache Kafka's own files non-consecutive, at each file's start. The judges look at offsets.
HARMLESS = re.compile(r"Dumping |Log starting offset: |baseOffset: .* isvalid: true$|\| offset: "
                      r"|Non-consecutive offsets in |  -?\d+ is followed by \d+$")


def files(broker, topic):
    return sorted(glob.glob(broker.path(f"data/topics/{topic}-0.*/*.log")))


def commit(broker, group, offset, metadata=""):
    consumer = Consumer({"bootstrap.servers": broker.addr, "group.id": group})
    for _ in range(1 + (OFFSETS_SEGMENT_BYTES // len(metadata) if metadata else 0)):
        consumer.commit(offsets=[TopicPartition("plain", 0, offset, metadata)], asynchronous=False)
    consumer.close()


def write(broker):
    admin = AdminClient({"bootstrap.servers": broker.addr})
    small = {"internal.segment.bytes": "16384"}
    compact = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01"}
    topics = [NewTopic("plain", 1, 1, config=small), NewTopic("compacted", 1, 1, config=small | compact)]
    for created in admin.create_topics(topics).values():
        created.result()
    for turn, codec in enumerate(CODECS):
        producer = Producer({"bootstrap.servers": broker.addr, "compression.type": codec, "batch.num.messages": 50,
                             "enable.idempotence": True})
        for n in range(turn * RECORDS // len(CODECS), (turn + 1) * RECORDS // len(CODECS)):
            # Every tenth key is never written again, so batches of each codec outlive the cleaner in part.
            key = f"once-{n}" if n % 10 == 0 else f"key-{n % KEYS}"
            for topic in topics:
                producer.produce(topic.topic, None if n % 13 == 0 else f"value-{n}-" + "x" * 50, key)
        assert producer.flush(60) == 0
    # The groups' records are kept from the cleaner, so that every one of them comes before the decoder.
    commit(broker, "first", 1)
    lag = ConfigEntry("min.compaction.lag.ms", "3600000", incremental_operation=AlterConfigOpType.SET)
    for altered in admin.incremental_alter_configs([ConfigResource("topic", OFFSETS, incremental_configs=[lag])]).values():
        altered.result()


def read(broker, topic):
    """{offset: (key, value)}"""
    consumer = Consumer({"bootstrap.servers": broker.addr, "group.id": "unused", "enable.auto.commit": False,
                         "enable.partition.eof": True, "fetch.wait.max.ms": 10})
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    records = {}
    while (message := consumer.poll(60)) is not None and not message.error():
        records[message.offset()] = (message.key(), message.value())
    consumer.close()
    assert message is not None and message.error().code() == KafkaError._PARTITION_EOF, f"{topic} was not read to its end"
    return records


def read_when_on_disk(broker):
    """({topic: its records}, the offset of the last record that the clients left in __consumer_offsets)

    Segments are written behind the journal, so those records are pushed into one by more commits.
    """
    groups = read(broker, OFFSETS)
    commit(broker, "padding", 1, "x" * 4000)
    wait_until("a segment of the groups", lambda: files(broker, OFFSETS))
    wait_until("a compacted segment", lambda: any(re.search(r"\d\.\d+\.log$", name) for name in files(broker, "compacted")))
    served = {topic: read(broker, topic) for topic in ("plain", "compacted", OFFSETS)}
    assert len(served["plain"]) == RECORDS
    return served, max(groups)


def records_in(output):
    """[(offset, key, value)] of a dump in which the tool complains of nothing."""
    complaints = [line for line in output.splitlines() if not HARMLESS.match(line)]
    assert not complaints, f"DumpLogSegments said {complaints[:5]}"
    return [(int(offset), key, value) for offset, key, value in RECORD.findall(output)]


def judge_topic(output, served):
    """How many records the dump has; up to its last they are those that were served."""
    found = records_in(output)
    assert found, "no record was dumped"
    wanted = [(offset, key.decode(), (value or b"").decode()) for offset, (key, value) in served.items()
              if offset <= found[-1][0]]
    assert found == wanted, f"dumped and served differ in {sorted(set(found) ^ set(wanted))[:5]}"
    return len(found)


def judge_groups(output, last):
    """(records, tombstones, types of keys): every offset up to `last` is there, and its key and value decoded."""
    found = records_in(output)
    assert [offset for offset, _, _ in found[:last + 1]] == list(range(last + 1)), "records of the groups are missing"
    types = set()
    for offset, key, value in found:
        decoded = key.startswith("{") and (value == "<DELETE>" or value.startswith("{") and "data" in json.loads(value))
        assert decoded and isinstance(json.loads(key).get("data"), dict), f"undecodable at {offset}: {key} {value}"
        types.add(int(json.loads(key)["type"]))
    assert types >= set(TYPES), f"no record for {[TYPES[missing] for missing in set(TYPES) - types]}"
    return len(found), sum(value == "<DELETE>" for _, _, value in found), sorted(types)


def reject_doctored_dumps(plain, served, groups, last):
    first = RECORD.search(plain)[0]
    doctored = [
        (judge_topic, plain.replace(first + "\n", ""), served),
        (judge_topic, plain.replace("value-1-", "value-2-"), served),
        (judge_topic, plain.replace("isvalid: true", "isvalid: false", 1), served),
        (judge_topic, plain + "Found 7 invalid bytes at the end of 0.log\n", served),
        (judge_groups, re.sub(r"payload: .*", "payload: Error at offset 0, skipping.", groups, count=1), last),
        (judge_groups, re.sub(r"key: .*", "key: Unknown record type 99 at offset 0, skipping.", groups, count=1), last),
        (judge_groups, groups.replace(RECORD.search(groups)[0] + "\n", ""), last),
        (judge_groups, groups.replace('"type":"8"', '"type":"7"'), last),
    ]
    for number, (judge, *inputs) in enumerate(doctored):
        try:
            judge(*inputs)
        except AssertionError:
            continue
        raise AssertionError(f"doctored dump {number} was accepted")
    return len(doctored)


def dump(broker, expected, java):
    def tool(topic, *options):
        ran = java("org.apache.kafka.tools.DumpLogSegments", "--deep-iteration", "--print-data-log", *options,
                   "--files", ",".join(files(broker, topic)), stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        assert ran.returncode == 0, ran.stdout[-3000:]
        return ran.stdout

    served, last = expected
    outputs = {topic: tool(topic) for topic in ("plain", "compacted")}
    for topic, output in outputs.items():
        count = judge_topic(output, served[topic])
        codecs = set(re.findall(r"compresscodec: (\w+)", output))
        assert codecs == set(CODECS), f"{topic} has only {codecs}"
        print(f"   DumpLogSegments, {topic}: {count} records of {RECORDS} written, as served, "
              f"in {len(files(broker, topic))} files and {len(codecs)} codecs | held")
    groups = tool(OFFSETS, "--offsets-decoder")
    count, tombstones, types = judge_groups(groups, last)
    print(f"   DumpLogSegments, {OFFSETS}: {count} records of the types {types}, "
          f"{tombstones} tombstones, 0 undecodable | held")
    print(f"   {reject_doctored_dumps(outputs['plain'], served['plain'], groups, last)} doctored dumps rejected")
