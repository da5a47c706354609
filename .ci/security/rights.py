"""Sends the same requests to Kafka and to Seedlog, as one user for each right, and compares the responses."""
import json
import re
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from admin import Admin
from cases import CASES, JOIN, SHARE_FETCH, SHARE_JOIN, SHARE_MEMBER, UNKNOWN_ID, WAIT, new_topic
from differences import KNOWN
from harness.process import wait_until
from relay import ANY_ACL, Json, Relay
from servers import ADMIN, kafka, seedlog

GROUP = 32
SINGLE = {
    "topic": "All Read Write Create Delete Alter Describe DescribeConfigs AlterConfigs",
    "group": "All Read Delete Describe DescribeConfigs AlterConfigs",
    "cluster": "All Create Alter Describe ClusterAction DescribeConfigs AlterConfigs IdempotentWrite",
    "transaction": "Write Describe",
}
# Some requests need several rights, and a denied operation implies no other.
PAIRS = [
    "group.Read_topic.Read", "group.Read_topic.Describe", "group.Describe_topic.Describe", "group.Delete_topic.Read",
    "topic.Create_topic.Describe", "topic.Create_topic.DescribeConfigs", "cluster.Create_topic.Describe",
    "topic.All_topic.Describe.deny", "topic.All_topic.Read.deny", "topic.Write_topic.Write.deny",
    "transaction.Write_topic.Write", "transaction.Write_group.Read", "transaction.Write_group.Read_topic.Read",
]
NAMES = [f"{resource}.{operation}" for resource, operations in SINGLE.items() for operation in operations.split()]
USERS: dict[str, list[str]] = {"none": [], **{name: name.split("_") for name in NAMES + PAIRS}, ADMIN: []}
LABELS = ("name", "topic", "topicName", "topicId", "groupId", "key", "resourceName", "user", "partitionIndex", "index",
          "transactionalId")
# Lists whose content depends on the product, and not on rights.
SKIPPED = ("configs", "apiKeys", "supportedFeatures", "finalizedFeatures", "nodes")

# By request and user: the facts of the response.
Answers = dict[tuple[str, str], set[str]]


def facts(value: object, path: str = "") -> Iterator[str]:
    """The error codes, the authorized operations and the names that a response reveals, in any order."""
    if isinstance(value, list):
        for item in value:
            yield from facts(item, path)
    elif isinstance(value, dict):
        if labels := [str(value[key]) for key in LABELS if value.get(key) not in (None, "")]:
            path += f"[{' '.join(labels)}]"
            if "errorCode" not in value:
                yield path
        for key, field in value.items():
            if key.lower().endswith(("errorcode", "authorizedoperations")):
                yield f"{path}.{key}={field}"
            elif key not in SKIPPED:
                yield from facts(field, f"{path}.{key}")


def has_no_error(response: Json) -> bool:
    return all(it.endswith("=0") for it in facts(response) if "errorcode=" in it.lower())


def prepare(relay: Relay) -> dict[str, str]:
    """Creates the users, topics, groups and transactions that the cases name. Returns the topics' ids."""
    with Admin(relay.port) as admin:
        for user, rights in USERS.items():
            admin.add_user(user, rights)
    names = ["t-present", "hidden", *(f"t-by-{key}-{user}" for key in ("name", "id") for user in USERS)]
    created = relay.send("CreateTopics", 7, {**WAIT, "topics": [new_topic(it) for it in names]})
    assert has_no_error(created), created
    ids = {"t-absent": UNKNOWN_ID, **{it["name"]: it["topicId"] for it in created["topics"]}}

    def until_accepted(api: str, version: int, body: Json) -> None:
        wait_until(api, lambda: has_no_error(relay.send(api, version, body)))

    latest = [{"name": it, "partitions": [{"timestamp": -1}]} for it in names]
    until_accepted("ListOffsets", 7, {"replicaId": -1, "topics": latest})
    until_accepted("FindCoordinator", 3, {"key": "g-present"})
    until_accepted("InitProducerId", 5, {"transactionalId": None})
    offsets = [{"name": it, "partitions": [{"partitionIndex": 0}]} for it in names[:2]]
    for group in ["g-present", "hidden", *(f"g-doomed-{user}" for user in USERS)]:
        until_accepted("OffsetCommit", 9, {"groupId": group, "topics": offsets})
    until_accepted("FindCoordinator", 3, {"keyType": 1, "key": "x-present"})
    begin = {"transactionTimeoutMs": 900_000}
    until_accepted("InitProducerId", 5, {**begin, "transactionalId": "hidden"})
    producer = relay.send("InitProducerId", 5, {**begin, "transactionalId": "x-present"})
    until_accepted("AddPartitionsToTxn", 3, {
        "v3AndBelowTransactionalId": "x-present", "v3AndBelowProducerId": producer["producerId"],
        "v3AndBelowTopics": [{"name": it, "partitions": [0]} for it in names[:2]],
    })
    join = {**JOIN, "groupId": "g-consumer", "subscribedTopicNames": ["t-present"]}
    wait_until("an assignment", lambda: "topicId" in str(relay.send("ConsumerGroupHeartbeat", 1, join)))
    # The member sends no heartbeats, and must outlive the comparison.
    session = [{"name": "share.session.timeout.ms", "value": "900000"}]
    until_accepted("IncrementalAlterConfigs", 1,
                   {"resources": [{"resourceType": GROUP, "resourceName": "g-share", "configs": session}]})
    join = {**SHARE_JOIN, "groupId": "g-share", "subscribedTopicNames": ["t-present"]}
    wait_until("a share assignment", lambda: "topicId" in str(relay.send("ShareGroupHeartbeat", 1, join)))
    present = [{"topicId": ids["t-present"], "partitions": [{"partitionIndex": 0}]}]
    until_accepted("ShareFetch", 2, {**SHARE_FETCH, "groupId": "g-share", "memberId": SHARE_MEMBER, "topics": present})
    # Brokers apply metadata in order, and the topics came after the ACLs.
    acls = sum(len(it["acls"]) for it in relay.send("DescribeAcls", 3, ANY_ACL)["resources"])
    assert acls == sum(map(len, USERS.values())), acls
    return ids


def ask(relay: Relay) -> Answers:
    ids = prepare(relay)
    names = {topic_id: f"id:{name}" for name, topic_id in ids.items()} | {"A" * 22: ""}
    answers = {}
    for case in CASES:
        for number, user in enumerate(USERS):
            body = json.dumps(case.body).replace("$user", user).replace("$member", f"member-{number}")
            body = re.sub(r'id:([^"]+)', lambda it: ids[it[1]], body)
            text = json.dumps(relay.send(case.api, case.version, json.loads(body), user))
            text = re.sub(r'(?<="topicId": ")[^"]+', lambda it: names.get(it[0], "id:new"), text)
            found = set(facts(json.loads(text)))
            if "$user" in str(case.body):
                found = {it.replace(f"-{user}", "-$user") for it in found}
            answers[f"{case.api} v{case.version} {case.subject}".strip(), user] = found
    return answers


def check_coverage(relay: Relay) -> int:
    """Fails if Seedlog serves an API that no case sends. The relay's login sends the two SASL APIs."""
    served = relay.send("ApiVersions", 0, {})["apiKeys"]
    sent = {case.api for case in CASES} | {"SaslHandshake", "SaslAuthenticate"}
    assert len(served) == len(sent), f"Seedlog serves {len(served)} APIs, and cases.py has {len(sent)}"
    return len(served)


def judge(theirs: Answers, ours: Answers) -> int:
    """Fails on a difference that is not known, and on a known one that is gone. Returns how many responses differ."""
    unknown = defaultdict(list)
    seen = set()
    for (request, user), expected in theirs.items():
        actual = ours[request, user]
        lines = [f"Kafka {it}" for it in sorted(expected - actual)]
        lines += [f"Seedlog {it}" for it in sorted(actual - expected)]
        unexplained = []
        for line in lines:
            reasons = {known.reason for known in KNOWN if known.covers(request, user, line)}
            seen |= reasons
            if not reasons:
                unexplained.append(line)
        if unexplained:
            unknown[request, "\n      ".join(unexplained[:12])].append(user)
    for (request, difference), users in unknown.items():
        print(f"   {request}, as {'every user' if len(users) == len(USERS) else ' '.join(users)}:\n      {difference}")
    assert not unknown, f"{len(unknown)} differences are not in differences.py"
    gone = [known.reason for known in KNOWN if known.reason not in seen]
    assert not gone, f"differences.py lists what no longer differs: {gone}"
    return sum(theirs[key] != ours[key] for key in theirs)


def ask_kafka(folder: Path) -> Answers:
    with kafka(folder, list(USERS)) as port, Relay(port) as relay:
        return ask(relay)


def compare(binary: str, folder: Path) -> None:
    with ThreadPoolExecutor() as pool, seedlog(binary, folder) as broker, Relay(broker.ports.sasl) as relay:
        theirs = pool.submit(ask_kafka, folder)
        apis = check_coverage(relay)
        ours = ask(relay)
    known = judge(theirs.result(), ours)
    print(f"   {len(ours)} responses of {apis} APIs to {len(USERS)} users, {known} with known differences | held")
