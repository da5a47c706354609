"""Single requests, sent through Relay.java on one connection for each user."""
import base64
import hashlib
import json
import subprocess
from typing import Any

from harness.process import bound
from servers import ADMIN, PASSWORD, java

Json = dict[str, Any]

RESOURCES = {"topic": 2, "group": 3, "cluster": 4, "transaction": 5}
OPERATIONS = {
    "All": 2, "Read": 3, "Write": 4, "Create": 5, "Delete": 6, "Alter": 7, "Describe": 8, "ClusterAction": 9,
    "DescribeConfigs": 10, "AlterConfigs": 11, "IdempotentWrite": 12,
}
# A right covers the names with these prefixes.
PREFIXES = {"topic": "t-", "group": "g-", "transaction": "x-"}
ANY_ACL = {"resourceTypeFilter": 1, "resourceNameFilter": None, "patternTypeFilter": 1, "principalFilter": None,
           "hostFilter": None, "operation": 1, "permissionType": 1}


def encode(data: bytes) -> str:
    return base64.b64encode(data).decode()


def acl(user: str, right: str) -> Json:
    """`right` is such as topic.Read, or topic.Read.deny."""
    resource, operation, *deny = right.split(".")
    return {
        "resourceType": RESOURCES[resource], "resourceName": PREFIXES.get(resource, "kafka-cluster"),
        "resourcePatternType": 4 if resource in PREFIXES else 3, "principal": f"User:{user}", "host": "*",
        "operation": OPERATIONS[operation], "permissionType": 2 if deny else 3,
    }


def credential(user: str, bits: int = 256) -> Json:
    salt = b"the salt of this stage"
    salted = hashlib.pbkdf2_hmac(f"sha{bits}", PASSWORD.encode(), salt, 4096)
    return {"name": user, "mechanism": bits // 256, "iterations": 4096, "salt": encode(salt),
            "saltedPassword": encode(salted)}


class Relay:
    def __init__(self, port: int) -> None:
        self.port = port
        self.logged_in: set[str] = set()
        argv = bound(java("Relay"))
        self.process = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def __enter__(self) -> Relay:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.kill()
        self.process.wait()

    def send(self, api: str, version: int, body: Json, user: str = ADMIN) -> Json:
        if user not in self.logged_in:
            self.logged_in.add(user)
            self.send("SaslHandshake", 1, {"mechanism": "PLAIN"}, user)
            login = self.send("SaslAuthenticate", 2, {"authBytes": encode(f"\0{user}\0{PASSWORD}".encode())}, user)
            assert login["errorCode"] == 0, f"{user} cannot log in: {login}"
        return self.call({"port": self.port, "connection": user, "api": api, "version": version, "body": body})

    def encode(self, key: int, version: int, body: Json) -> bytes:
        """Returns a request without its size, and sends nothing."""
        return base64.b64decode(self.call({"api": key, "version": version, "body": body})["request"])

    def call(self, call: Json) -> Json:
        assert self.process.stdin and self.process.stdout
        print(json.dumps(call), file=self.process.stdin, flush=True)
        line = self.process.stdout.readline()
        assert line, f"no response to {call}"
        response: Json = json.loads(line)
        return response
