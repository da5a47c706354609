"""The requests that both brokers get from every user.

Rights cover the topics `t-*`, the groups `g-*` and the transactional ids `x-*`, and never a resource named `hidden`.
In a body, `$user` stands for the user's name and `id:NAME` for a topic's id. Requests that create or delete come last
and use names of their own.
"""
from collections.abc import Iterator
from typing import NamedTuple

from relay import ANY_ACL, Json, acl, credential

TOPICS = ["t-present", "t-absent", "hidden", "hidden-absent"]
GROUPS = ["g-present", "g-absent", "hidden"]
UNKNOWN_ID = "AAAAAAAAAAAAAAAAAAAAew"
UNKNOWN_PRODUCER = 1 << 40
WAIT = {"timeoutMs": 30_000}
JOIN = {"memberId": "member", "memberEpoch": 0, "rebalanceTimeoutMs": 900_000, "topicPartitions": []}
# Kafka wants a UUID.
SHARE_MEMBER = "AAAAAAAAAAAAAAAAAAAAAg"
SHARE_JOIN = {"memberId": SHARE_MEMBER, "memberEpoch": 0}
SHARE_FETCH = {"maxRecords": 1, "batchSize": 1, "maxBytes": 1000}


class Case(NamedTuple):
    api: str
    version: int
    subject: str
    body: Json


def named(key: str, by_id: bool = False, **fields: object) -> list[Json]:
    """One entry for each of TOPICS. Only one is absent by id, because absent topics share UNKNOWN_ID."""
    if by_id:
        return [{"topicId": f"id:{name}", **fields} for name in TOPICS[:3]]
    return [{key: name, **fields} for name in TOPICS]


def new_topic(name: str) -> Json:
    return {"name": name, "numPartitions": 1, "replicationFactor": 1}


def partitions() -> Iterator[Case]:
    for by_id, subject in ((False, "names"), (True, "ids")):
        data = named("name", by_id, partitionData=[{"index": 0, "records": "text"}, {"index": 7, "records": "text"}])
        yield Case("Produce", 13 if by_id else 12, subject, {"acks": -1, **WAIT, "topicData": data})
        wanted = [{"partition": it, "partitionMaxBytes": 1000} for it in (0, 7)]
        yield Case("Fetch", 18 if by_id else 12, subject, {"topics": named("topic", by_id, partitions=wanted)})
    latest = [{"partitionIndex": 0, "timestamp": -1}]
    yield Case("ListOffsets", 10, "names", {"replicaId": -1, **WAIT, "topics": named("name", partitions=latest)})
    epochs = named("topic", partitions=[{"partition": 0}])
    yield Case("OffsetForLeaderEpoch", 4, "names", {"replicaId": -1, "topics": epochs})
    yield Case("DeleteRecords", 2, "names", {**WAIT, "topics": named("name", partitions=[{"partitionIndex": 0}])})
    yield Case("DescribeProducers", 0, "names", {"topics": named("name", partitionIndexes=[0])})
    yield Case("InitProducerId", 5, "idempotent", {"transactionalId": None})


def transactions() -> Iterator[Case]:
    """No request has a valid timeout or producer id, so none changes a transaction."""
    yield Case("InitProducerId", 5, "transactional", {"transactionalId": "x-one", "transactionTimeoutMs": -1})
    yield Case("FindCoordinator", 6, "transactional", {"keyType": 1, "coordinatorKeys": ["x-present", "hidden"]})
    stranger = {"transactionalId": "x-present", "producerId": UNKNOWN_PRODUCER}
    adder = {"v3AndBelowTransactionalId": "x-present", "v3AndBelowProducerId": UNKNOWN_PRODUCER}
    for other in ("", "t-absent", "hidden", "hidden-absent", "__consumer_offsets"):
        added = [{"name": it, "partitions": [0]} for it in ("t-present", other) if it]
        yield Case("AddPartitionsToTxn", 3, other, {**adder, "v3AndBelowTopics": added})
    for group in ("g-present", "hidden"):
        yield Case("AddOffsetsToTxn", 4, group, {**stranger, "groupId": group})
        offsets = named("name", partitions=[{"partitionIndex": 0}])
        yield Case("TxnOffsetCommit", 4, group, {**stranger, "groupId": group, "topics": offsets})
    yield Case("EndTxn", 4, "", stranger)
    marker = {"producerId": UNKNOWN_PRODUCER, "topics": named("name", partitionIndexes=[7])}
    yield Case("WriteTxnMarkers", 2, "", {"markers": [marker]})
    yield Case("DescribeTransactions", 0, "", {"transactionalIds": ["x-present", "x-absent", "hidden"]})
    yield Case("ListTransactions", 2, "", {})


def topics() -> Iterator[Case]:
    ask = {"allowAutoTopicCreation": False, "includeTopicAuthorizedOperations": True}
    yield Case("Metadata", 13, "names", {**ask, "topics": named("name")})
    yield Case("Metadata", 13, "ids", {**ask, "topics": named("name", True, name=None)})
    yield Case("Metadata", 13, "all", {**ask, "topics": None})
    yield Case("Metadata", 10, "cluster", {**ask, "topics": [], "includeClusterAuthorizedOperations": True})
    yield Case("DescribeTopicPartitions", 0, "names", {"topics": named("name")})
    yield Case("DescribeTopicPartitions", 0, "all", {"topics": []})
    check = {**WAIT, "validateOnly": True}
    yield Case("CreateTopics", 7, "validate", {**check, "topics": [new_topic(it) for it in TOPICS]})
    yield Case("CreatePartitions", 3, "names", {**check, "topics": named("name", count=2, assignments=None)})
    for subject, kind, names in (("topics", 2, TOPICS), ("groups", 32, GROUPS), ("brokers", 4, [""])):
        resources = [{"resourceType": kind, "resourceName": name} for name in names]
        yield Case("DescribeConfigs", 4, subject, {"resources": resources})
        # Kafka refuses to remove the cluster's min.insync.replicas.
        configs = [{"name": "min.insync.replicas", "value": "1"}] if subject == "brokers" else []
        replaced = [{**it, "configs": configs} for it in resources]
        yield Case("AlterConfigs", 2, subject, {"resources": replaced, "validateOnly": True})
        yield Case("IncrementalAlterConfigs", 1, subject, {"resources": resources, "validateOnly": True})
    yield Case("DescribeConfigs", 4, "broker", {"resources": [{"resourceType": 4, "resourceName": "0"}]})
    yield Case("ListConfigResources", 1, "topics", {"resourceTypes": [2]})


def groups() -> Iterator[Case]:
    yield Case("ListGroups", 5, "all", {})
    yield Case("FindCoordinator", 6, "groups", {"coordinatorKeys": GROUPS})
    yield Case("DescribeGroups", 6, "names", {"groups": GROUPS, "includeAuthorizedOperations": True})
    yield Case("DescribeGroups", 5, "names", {"groups": GROUPS, "includeAuthorizedOperations": True})
    described = {"groupIds": [*GROUPS, "g-consumer"], "includeAuthorizedOperations": True}
    yield Case("ConsumerGroupDescribe", 1, "names", described)
    for name in GROUPS:
        group = {"groupId": name}
        stranger = {**group, "memberId": "stranger"}
        yield Case("FindCoordinator", 3, name, {"key": name})
        yield Case("Heartbeat", 4, name, stranger)
        yield Case("SyncGroup", 5, name, {**stranger, "protocolType": "consumer", "protocolName": "range"})
        yield Case("LeaveGroup", 5, name, {**group, "members": [{"memberId": "stranger"}]})
        protocol = {"protocolType": "consumer", "protocols": [{"name": "range"}], "sessionTimeoutMs": 30_000}
        yield Case("JoinGroup", 9, name, {**stranger, **protocol})
        yield Case("OffsetFetch", 7, name, {**group, "topics": named("name", partitionIndexes=[0])})
        yield Case("OffsetFetch", 7, f"{name} all", {**group, "topics": None})
        for version in (9, 10):
            wanted = named("name", version == 10, partitionIndexes=[0])
            yield Case("OffsetFetch", version, name, {"groups": [{**group, "topics": wanted}]})
            yield Case("OffsetFetch", version, f"{name} all", {"groups": [{**group, "topics": None}]})
        first = [{"partitionIndex": 0}]
        yield Case("OffsetDelete", 0, name, {**group, "topics": named("name", partitions=first)})
        for version in (9, 10):
            offsets = named("name", version == 10, partitions=first)
            yield Case("OffsetCommit", version, name, {**group, "topics": offsets})


def share_groups() -> Iterator[Case]:
    """No topic has a record that a share group could deliver, and only `g-share` has a member."""
    names = [*GROUPS, "g-share"]
    yield Case("ShareGroupDescribe", 1, "names", {"groupIds": names, "includeAuthorizedOperations": True})
    for name in names:
        group = {"groupId": name}
        for subject, wanted in ((name, named("topicName", partitions=[0])), (f"{name} all", None)):
            yield Case("DescribeShareGroupOffsets", 1, subject, {"groups": [{**group, "topics": wanted}]})
    # With an authorizer, Kafka fails the whole request for the id of an absent topic.
    first = named("", True, partitions=[{"partitionIndex": 0}])[::2]
    accept = [{"firstOffset": 1000, "lastOffset": 1000, "acknowledgeTypes": [1]}]
    accepted = named("", True, partitions=[{"partitionIndex": 0, "acknowledgementBatches": accept}])[::2]
    for name in ("g-share", "hidden"):
        member = {"groupId": name, "memberId": "$member"}
        yield Case("ShareFetch", 2, name, {**member, **SHARE_FETCH, "topics": first})
        yield Case("ShareAcknowledge", 2, name, {**member, "shareSessionEpoch": 1, "topics": accepted})


def cluster() -> Iterator[Case]:
    yield Case("ApiVersions", 4, "", {"clientSoftwareName": "relay", "clientSoftwareVersion": "1"})
    yield Case("DescribeCluster", 2, "", {"includeClusterAuthorizedOperations": True})
    yield Case("DescribeAcls", 3, "", {**ANY_ACL, "principalFilter": "User:topic.Read"})
    yield Case("CreateAcls", 3, "", {"creations": [acl("nobody", "topic.Read")]})
    yield Case("DeleteAcls", 3, "", {"filters": [{**ANY_ACL, "principalFilter": "User:absent"}]})
    yield Case("DescribeUserScramCredentials", 0, "", {"users": [{"name": "none"}, {"name": "absent"}]})
    changes = {"upsertions": [credential("nobody")], "deletions": [{"name": "absent", "mechanism": 1}]}
    yield Case("AlterUserScramCredentials", 0, "", changes)
    yield Case("DescribeClientQuotas", 1, "", {})
    quota = {"entity": [{"entityType": "user", "entityName": "nobody"}],
             "ops": [{"key": "producer_byte_rate", "value": 1e6}]}
    yield Case("AlterClientQuotas", 1, "", {"entries": [quota], "validateOnly": True})
    yield Case("DescribeLogDirs", 4, "", {"topics": named("topic", partitions=[0])})
    folders = [{"path": "/absent", "topics": named("name", partitions=[0])}]
    yield Case("AlterReplicaLogDirs", 2, "", {"dirs": folders})
    yield Case("ElectLeaders", 2, "", {"topicPartitions": named("topic", partitions=[0])})
    cancel = [{"partitionIndex": 0, "replicas": None}]
    yield Case("AlterPartitionReassignments", 1, "", {"topics": named("name", partitions=cancel)})
    yield Case("ListPartitionReassignments", 0, "", {"topics": None})
    quorum = [{"topicName": "__cluster_metadata", "partitions": [{"partitionIndex": 0}]}]
    yield Case("DescribeQuorum", 2, "", {"topics": quorum})
    feature = {"feature": "absent", "maxVersionLevel": 1}
    yield Case("UpdateFeatures", 2, "", {"featureUpdates": [feature], "validateOnly": True})
    yield Case("UnregisterBroker", 0, "", {"brokerId": 77})
    voter = {"clusterId": "another", "voterId": 77, "voterDirectoryId": UNKNOWN_ID}
    yield Case("AddRaftVoter", 0, "", {**voter, **WAIT})
    yield Case("RemoveRaftVoter", 0, "", voter)


def changes() -> Iterator[Case]:
    for name in TOPICS[:3]:
        join = {**JOIN, "groupId": f"g-{name}-$user", "subscribedTopicNames": [name]}
        yield Case("ConsumerGroupHeartbeat", 1, name, join)
        yield Case("ShareGroupHeartbeat", 1, name, {**SHARE_JOIN, "groupId": f"g-share-{name}-$user",
                                                    "subscribedTopicNames": [name]})
    for name in ("g-queues-$user", "hidden"):
        starts = named("topicName", partitions=[{"partitionIndex": 0}])
        yield Case("AlterShareGroupOffsets", 0, name, {"groupId": name, "topics": starts})
        yield Case("DeleteShareGroupOffsets", 0, name, {"groupId": name, "topics": named("topicName")})
    yield Case("DeleteGroups", 2, "names", {"groupsNames": ["g-doomed-$user", "g-never", "hidden-absent"]})
    yield Case("CreateTopics", 7, "create", {**WAIT, "topics": [new_topic("t-new-$user")]})
    yield Case("Metadata", 13, "create", {"topics": [{"name": "t-auto-$user"}, {"name": "hidden-auto-$user"}]})
    names = ["t-by-name-$user", "t-absent", "hidden-absent"]
    yield Case("DeleteTopics", 6, "names", {**WAIT, "topics": [{"name": it} for it in names]})
    ids = ["id:t-by-id-$user", "id:t-absent"]
    yield Case("DeleteTopics", 6, "ids", {**WAIT, "topics": [{"name": None, "topicId": it} for it in ids]})


CASES = [*partitions(), *topics(), *groups(), *share_groups(), *transactions(), *cluster(), *changes()]
