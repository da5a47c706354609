"""The admin calls of the Java project again, with kafka-python and confluent-kafka."""
import time

import confluent_kafka as confluent
import confluent_kafka.admin
import kafka
import kafka.admin
import kafka.errors

from broker import wait_until

DAY = "86400000"


class Checks:
    """Compares answers with what Apache Kafka gives, and counts the comparisons."""

    def __init__(self):
        self.count = 0

    def same(self, what, wanted, found):
        assert wanted == found, f"{what}: wanted {wanted!r}, found {found!r}"
        self.count += 1

    def becomes(self, what, wanted, look):
        """For what follows by itself, such as a rebalance."""
        try:
            wait_until(what, lambda: look() == wanted)
        except TimeoutError:
            pass
        self.same(what, wanted, look())


def write(address, topic):
    """Ten records from one idempotent producer, a millisecond apart; the time of the first."""
    first = int(time.time() * 1000)
    producer = confluent.Producer({"bootstrap.servers": address, "enable.idempotence": True})
    for n in range(10):
        producer.produce(topic, "value", partition=0, timestamp=first + n)
    assert producer.flush(60) == 0
    return first


def python_topics(check, admin, address, name):
    first = kafka.TopicPartition(name, 0)
    cluster = admin.describe_cluster()
    check.same("brokers", [(cluster["controller_id"], int(address.split(":")[1]))],
               [(broker["broker_id"], broker["port"]) for broker in cluster["brokers"]])
    admin.create_topics({name: {"num_partitions": 2, "replication_factor": 1}}, wait_for_metadata=True)

    def alter(value, incremental):
        resource = kafka.admin.ConfigResource("TOPIC", name, {"retention.ms": value})
        return admin.alter_configs([resource], incremental=incremental)["topic"][name]

    def retention():
        entry = admin.describe_configs([kafka.admin.ConfigResource("TOPIC", name)])["topic"][name].get("retention.ms")
        return entry and (entry["value"], entry["config_source"])

    for value, incremental in ((DAY, False), (DAY + "0", True)):
        check.same("altering", "OK", alter(value, incremental))
        check.becomes("retention", (value, "DYNAMIC_TOPIC_CONFIG"), retention)
        check.same("no number", "[Error 40]", alter("soon", incremental)[:10])

    began = write(address, name)
    check.same("producers", [9], [each.last_sequence for each in admin.describe_producers([first])[first].active_producers])
    ((folder,),) = [broker["log_dirs"] for broker in admin.describe_log_dirs([name])]
    check.same("sizes", {0: True, 1: False},
               {each["partition_index"]: each["partition_size"] > 0 for each in folder["topics"][0]["partitions"]})
    check.same("low watermark", 4, admin.delete_records({first: 4})[first]["low_watermark"])
    spec = kafka.OffsetSpec
    for asked, wanted in ((spec.EARLIEST, 4), (spec.LATEST, 10), (spec.MAX_TIMESTAMP, 9), (began + 5, 5)):
        check.same(f"offset of {asked}", wanted, admin.list_partition_offsets({first: asked})[first].offset)
    admin.create_partitions({name: 3})
    check.becomes("partitions", 3, lambda: len(admin.describe_topics([name])[0]["partitions"]))


def python_groups(check, admin, address, name):
    first = kafka.TopicPartition(name, 0)
    consumer = kafka.KafkaConsumer(name, bootstrap_servers=address, group_id=name, enable_auto_commit=False)
    # A leader that assigns without metadata joins again, and kafka-python 3.0.12 forgets that second join
    # for good if a poll times out during it. With the metadata at hand there is no second join.
    consumer.partitions_for_topic(name)
    wait_until("an assignment", lambda: (consumer.poll(100), consumer.assignment())[1])
    group = admin.describe_groups([name])[name]
    check.same("group", ("Stable", "consumer", "range"),
               (group["group_state"], group["protocol_type"], group["protocol_data"]))
    check.same("assignments", [[{"topic": name, "partitions": [0, 1, 2]}]],
               [member["member_assignment"]["assigned_partitions"] for member in group["members"]])

    def is_listed(state):
        return name in [group["group_id"] for group in admin.list_groups(states_filter=[state], types_filter=["classic"])]

    check.same("listed", (True, False), (is_listed("Stable"), is_listed("Empty")))
    check.same("deleting it", {name: "NonEmptyGroupError"}, admin.delete_groups([name]))
    consumer.close()
    check.becomes("listed as empty", True, lambda: is_listed("Empty"))
    offsets = {kafka.TopicPartition(name, p): kafka.OffsetAndMetadata(5 + p, "by hand", -1) for p in (0, 1)}
    check.same("altering offsets", dict.fromkeys(offsets, kafka.errors.NoError), admin.alter_group_offsets(name, offsets))
    check.same("offsets", offsets, admin.list_group_offsets(name)[name])
    check.same("deleting an offset", {first: kafka.errors.NoError}, admin.delete_group_offsets(name, [first]))
    del offsets[first]
    check.same("offsets left", offsets, admin.list_group_offsets(name)[name])
    check.same("deleting it", {name: "OK"}, admin.delete_groups([name]))
    check.same("a deleted group", (False, {}), (is_listed("Empty"), admin.list_group_offsets(name)[name]))


def answer(futures):
    """The result of a call about one thing, or the name of its error."""
    (future,) = futures.values()
    try:
        return future.result(60)
    except confluent.KafkaException as refusal:
        return refusal.args[0].name()


def confluent_topics(check, admin, address, name):
    kinds = confluent.admin
    cluster = admin.describe_cluster().result(60)
    check.same("brokers", [(cluster.controller.id, int(address.split(":")[1]))],
               [(node.id, node.port) for node in cluster.nodes])
    check.same("creating", None, answer(admin.create_topics([kinds.NewTopic(name, 2, 1)])))

    def alter(value):
        entry = kinds.ConfigEntry("retention.ms", value, incremental_operation=kinds.AlterConfigOpType.SET)
        return answer(admin.incremental_alter_configs([kinds.ConfigResource("topic", name, incremental_configs=[entry])]))

    def config(kind, resource, key):
        entry = answer(admin.describe_configs([kinds.ConfigResource(kind, resource)]))[key]
        return entry.value, kinds.ConfigSource(entry.source).name

    began = write(address, name)
    check.same("altering", None, alter(DAY))
    check.becomes("retention", (DAY, "DYNAMIC_TOPIC_CONFIG"), lambda: config("topic", name, "retention.ms"))
    check.same("no number", "INVALID_CONFIG", alter("soon"))
    check.same("a broker's config", ("0", "STATIC_BROKER_CONFIG"),
               config("broker", str(cluster.controller.id), "group.initial.rebalance.delay.ms"))
    check.same("low watermark", 4, answer(admin.delete_records([confluent.TopicPartition(name, 0, 4)])).low_watermark)
    spec = kinds.OffsetSpec
    for asked, wanted in ((spec.earliest(), 4), (spec.latest(), 10), (spec.max_timestamp(), 9),
                          (spec.for_timestamp(began + 5), 5)):
        check.same("an offset", wanted, answer(admin.list_offsets({confluent.TopicPartition(name, 0): asked})).offset)
    check.same("more partitions", None, answer(admin.create_partitions([kinds.NewPartitions(name, 3)])))
    check.becomes("partitions", 3, lambda: len(answer(admin.describe_topics(confluent.TopicCollection([name]))).partitions))


def confluent_group(check, admin, address, topic, protocol):
    name = f"{topic}-{protocol}"
    consumer = confluent.Consumer({"bootstrap.servers": address, "group.id": name, "group.protocol": protocol,
                                   "enable.auto.commit": False})
    consumer.subscribe([topic])
    wait_until("an assignment", lambda: (consumer.poll(0.1), consumer.assignment())[1])

    def described():
        group = answer(admin.describe_consumer_groups([name]))
        return group.type.name, group.state.name, [len(member.assignment.topic_partitions) for member in group.members]

    def is_listed(state):
        listed = admin.list_consumer_groups(states={confluent.ConsumerGroupState[state]},
                                            types={confluent.ConsumerGroupType[protocol.upper()]}).result(60)
        assert not listed.errors, listed.errors
        return name in [group.group_id for group in listed.valid]

    def offsets():
        listed = answer(admin.list_consumer_group_offsets([confluent.ConsumerGroupTopicPartitions(name)]))
        return {each.partition: each.offset for each in listed.topic_partitions}

    check.becomes("group", (protocol.upper(), "STABLE", [3]), described)
    check.same("listed", (True, False), (is_listed("STABLE"), is_listed("EMPTY")))
    check.same("deleting it", "NON_EMPTY_GROUP", answer(admin.delete_consumer_groups([name])))
    consumer.close()
    check.becomes("group", (protocol.upper(), "EMPTY", []), described)
    by_hand = confluent.ConsumerGroupTopicPartitions(name, [confluent.TopicPartition(topic, 0, 7)])
    altered = answer(admin.alter_consumer_group_offsets([by_hand]))
    check.same("altering offsets", [None], [each.error for each in altered.topic_partitions])
    check.same("offsets", {0: 7}, offsets())
    check.same("deleting it", None, answer(admin.delete_consumer_groups([name])))
    check.same("a deleted group", (False, {}), (is_listed("EMPTY"), offsets()))


def reject_a_doctored_answer():
    try:
        Checks().same("doctored", {0: 7}, {0: 8})
    except AssertionError:
        return
    raise AssertionError("a doctored answer was accepted")


def run(address):
    reject_a_doctored_answer()
    check, admin = Checks(), kafka.KafkaAdminClient(bootstrap_servers=address)
    python_topics(check, admin, address, "kafka-python")
    python_groups(check, admin, address, "kafka-python")
    admin.close()
    print(f"   kafka-python admin: {check.count} answers | held")

    check, admin = Checks(), confluent.admin.AdminClient({"bootstrap.servers": address})
    confluent_topics(check, admin, address, "confluent")
    for protocol in ("classic", "consumer"):
        confluent_group(check, admin, address, "confluent", protocol)
    # This client has no calls for log dirs, for producers or for deleting offsets.
    print(f"   confluent-kafka admin: {check.count} answers | held")
