"""Points most of schemathesis's requests at things that exist, so that they reach the handlers."""
import os
import re
import zlib
from collections import deque
from itertools import count
from typing import Any

import schemathesis
from api import PARTITIONS, TOPIC, call, succeed
from harness.process import wait_until
from schemathesis import Case, HookContext, Response
from schemathesis.core.failures import AcceptedNegativeData, Failure
from schemathesis.openapi.checks import EnsureResourceAvailability, RejectedPositiveData, UseAfterFree

ADDRESS = os.environ["HTTP_ADDRESS"]
CLUSTER = succeed(ADDRESS, "GET", "/v3/clusters")["data"][0]["cluster_id"]
# The refusals for rules that the document states in words, because JSON Schema cannot express them.
RULES_IN_WORDS = re.compile("|".join([
    "give offset or timestamp, not both",
    r"offset \d+ is outside",
    "a record names another partition than the path",
    "Seedlog-Producer and Seedlog-Sequence must both be",
    "each needs an id of its own",
    "a name must have 1 to 249 bytes",
    "a schema needs|take no schema|give only one of schema|the only subject_name_strategy|a schema must be",
    "does not include (key|value) schema|does not fit its schema|Invalid schema",
    "is of the type|not found|not a valid version|subject",
    "timestamp must be a time",
    r"expected an integer of \d+ bits",
    r"-\d+ is not an offset",
    "INVALID_TIMESTAMP",
    "INVALID_REGULAR_EXPRESSION",
    "INVALID_(CONFIG|PARTITIONS|REPLICATION_FACTOR|REPLICA_ASSIGNMENT|REQUEST|GROUP_ID|TOPIC_EXCEPTION)",
    "UNACCEPTABLE_CREDENTIAL|DUPLICATE_RESOURCE",
    "expected start, end, an offset",
    "^filter: |the filter has|a comparison needs a value",
    "give exactly one of|give either (offsets|hanging)|partition_id needs topic_name|offsets name their own",
    "a user name must|a user cannot begin or end|without User:|the password (is|must)|principal must name one user",
    "a quota is a whole number",
    "expected the receipt|is given twice|give receipts",
    "a request may (add|create) 10000 partitions",
    "topic name .* is illegal|the parameter resource_name is missing|host must be an IP address",
    "nothing was deleted|no user can be|but the body says otherwise|consumer_group_id is empty",
]))
NUMBERS = ("partition", "partitions", "partition_id", "offset", "partitions_count", "shift", "max_records")
CONFIG_CHANGES = ("alterTopicConfigs", "setTopicConfig", "resetTopicConfig")
NO_PARTITION = 40402
numbers = count()
# The paths of the instances that may still exist.
instances: deque[str] = deque()


def mostly(value: object) -> bool:
    """True for seven of eight values. The others test what happens if a thing does not exist."""
    return zlib.crc32(ascii(value).encode()) % 8 != 0


def existing(value: Any, name: str = "") -> Any:
    """Replaces valid topics and partitions with ones that exist. An invalid value stays."""
    if isinstance(value, dict):
        return {key: existing(it, key) for key, it in value.items()}
    if isinstance(value, list):
        return [existing(it, name) for it in value]
    if name in NUMBERS and isinstance(value, float) and value.is_integer():
        # JSON Schema counts 1e16 as an integer. The API does not, which the document can say only in words.
        value = int(value)
    if name in ("topic", "topics") and isinstance(value, str) and 0 < len(value) < 250 and mostly(value):
        return TOPIC
    if name in ("partition", "partition_id") and type(value) is int and 0 <= value < 2**31 and mostly(value):
        return value % len(PARTITIONS)
    return value


def remember(path: str) -> None:
    """Ends old instances, because a broker with 1,000 of them rightly answers 503."""
    instances.append(path)
    if len(instances) > 50:
        assert call(ADDRESS, "DELETE", instances.popleft()).status < 500


def new_instance(operation: str) -> dict[str, str]:
    """An instance in a state that allows the operation."""
    number = next(numbers)
    group, path = f"group-{number}", f"/consumers/group-{number}/instances/it"
    options = {"name": "it", "format": ("json", "binary")[number % 2], "auto.offset.reset": "earliest"}
    succeed(ADDRESS, "POST", f"/consumers/{group}", options)
    remember(path)
    if operation in ("getSubscription", "unsubscribe"):
        succeed(ADDRESS, "POST", f"{path}/subscription", {"topics": [TOPIC]})
    elif operation != "subscribe":
        partitions = [{"topic": TOPIC, "partition": it} for it in PARTITIONS]
        succeed(ADDRESS, "POST", f"{path}/assignments", {"partitions": partitions})
    return {"group": group, "instance": "it"}


def new_topic(partitions: int) -> str:
    """A topic that an operation may change or delete."""
    name = f"topic-{next(numbers)}"
    succeed(ADDRESS, "POST", f"/v3/clusters/{CLUSTER}/topics", {"topic_name": name, "partitions_count": partitions})
    return name


def new_receipts(group: str) -> list[str]:
    """The receipt of a record that the group holds."""
    path = f"/queues/{group}/topics/{TOPIC}/receive?timeout=10000"
    return [it["receipt"] for it in succeed(ADDRESS, "POST", path)]


def confine(operation: str, body: dict[str, Any]) -> None:
    """Keeps a valid change small, and away from what other operations need."""
    for name in ("partitions_count", "replication_factor"):
        if re.fullmatch(r"\+?0*[1-9][0-9]{0,3}(\.0)?|[1-9][0-9]{4,8}", str(body.get(name))):
            body[name] = 2 if name == "partitions_count" else 1
    if operation == "createTopic" and re.fullmatch(r"[A-Za-z0-9._-]{1,249}", str(body.get("topic_name", ""))):
        if isinstance(body["topic_name"], str):
            body["topic_name"] = f"topic-{next(numbers)}"
    entity = body.get("entity")
    if isinstance(entity, dict):
        # A default quota would throttle the other operations.
        body["entity"] = {kind: "fuzzed" if name is None else name for kind, name in entity.items()}
    if operation == "deleteGroup" and body.get("consumer_group_id") == "billing":
        succeed(ADDRESS, "POST", f"/v3/clusters/{CLUSTER}/consumer-groups:reset",
                {"consumer_group_id": "billing", "topic_name": TOPIC, "to": "end"})
    if operation == "deleteUser" and body.get("name") == "ann":
        succeed(ADDRESS, "POST", f"/v3/clusters/{CLUSTER}/users:alter", {"name": "ann", "password": "x"})


def operation_id(case: Case) -> str:
    return str(case.operation.definition.raw["operationId"])


def before_call(context: HookContext, case: Case, kwargs: dict[str, Any]) -> None:
    operation, path = operation_id(case), dict(case.path_parameters)
    if "cluster" in path and mostly(path):
        path["cluster"] = CLUSTER
    if re.fullmatch(r"[A-Za-z0-9._-]{1,249}", str(path.get("topic", ""))):
        # A tail of another topic would wait for ever.
        path["topic"] = TOPIC if mostly(path) else "absent" if operation == "tail" else path["topic"]
        if operation in ("growTopic", "deleteTopic", *CONFIG_CHANGES, "trimTopic") and path["topic"] == TOPIC:
            path["topic"] = new_topic(1 if operation == "growTopic" else len(PARTITIONS))
    if re.fullmatch("[a-z][a-z0-9.]*", str(path.get("name", ""))) and mostly(path):
        path["name"] = "retention.ms"
    if "partition" in path:
        path["partition"] = existing(path["partition"], "partition")
    # A sequence of the stateful phase uses the instances that it has created itself.
    is_stateful = case.meta is not None and case.meta.phase.name == "stateful"
    if re.fullmatch(r".{1,249}", str(path.get("instance", ""))) and not is_stateful and mostly(path):
        path |= new_instance(operation)
    if operation == "acknowledge" and case.body == {"accept": []}:
        path["group"], case.body = "workers", {"accept": new_receipts("workers")}
    case.path_parameters = path
    if isinstance(case.body, dict):
        case.body = existing(case.body)
        confine(operation, case.body)
    query = case.query or {}
    if operation == "tail" and isinstance(query.get("filter"), str) and query["filter"]:
        # A tail whose filter matches no record would wait for ever.
        query["filter"] = f"value = 1 or {query['filter']}"
    if operation == "checkLiveness":
        # Otherwise the broker redirects to the console.
        case.headers["Accept"] = "application/json"
    wait = str(case.query.get("timeout", 1000))
    if operation in ("poll", "readPartition", "receive") and re.fullmatch("[0-9]+", wait) and 10 < int(wait) < 2**63:
        case.query["timeout"] = 10


def after_call(context: HookContext, case: Case, response: Response) -> None:
    with open(os.environ["STATUS_LOG"], "a") as log:
        print(operation_id(case), response.status_code, file=log)
    if operation_id(case) == "createInstance" and response.status_code == 200:
        remember(response.json()["base_uri"].removeprefix(f"http://{ADDRESS}"))
    if operation_id(case) == "deleteAcls" and response.status_code == 200:
        path = response.request.path_url
        wait_until("no ACL matches the filter of a deletion", lambda: not succeed(ADDRESS, "GET", path)["data"])


def filter_failure(context: HookContext, failure: Failure, case: Case, response: Response) -> bool:
    """Returns whether a failure counts."""
    if isinstance(failure, RejectedPositiveData) and response.status_code in (400, 422):
        return not RULES_IN_WORDS.search(response.json()["message"])
    if isinstance(failure, AcceptedNegativeData) and response.status_code == 207:
        # A batch refuses an invalid entry in its list of failures, and not by its status.
        return not response.json()["failures"]
    if isinstance(failure, EnsureResourceAvailability) and operation_id(case) == "alterTopicConfigs":
        # The topic exists. As in Confluent's proxy, the 404 is about a config that the body names.
        return " has no config " not in response.json()["message"]
    if isinstance(failure, EnsureResourceAvailability) and "partition" not in case.path_parameters:
        # The topic exists. The 404 is about a partition that the body or the query names.
        return bool(response.json()["error_code"] != NO_PARTITION)
    # DELETE on the ACLs takes a filter, so their list remains. after_call checks that the matching ones are gone.
    # DELETE on a config restores its default.
    remains = operation_id(case) == "listAcls" or operation_id(case).endswith("TopicConfig")
    return not (isinstance(failure, UseAfterFree) and remains)


for hook in (before_call, after_call, filter_failure):
    schemathesis.hook(hook)
