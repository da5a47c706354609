"""Prepares users, rights and topics on Seedlog or Kafka, without a JVM."""
import base64
import struct

from harness.wire import Connection, array, compact, text
from relay import acl, credential
from servers import ADMIN, PASSWORD


class Admin(Connection):
    def __init__(self, port: int) -> None:
        super().__init__(port)
        assert self.log_in("PLAIN", ADMIN, PASSWORD).error == 0

    def add_user(self, user: str, rights: list[str]) -> None:
        """The user can log in with every mechanism."""
        for it in (credential(user, bits) for bits in (256, 512) if user != ADMIN):
            secrets = b"".join(compact(base64.b64decode(it[key])) for key in ("salt", "saltedPassword"))
            row = compact(user.encode()) + struct.pack(">bi", it["mechanism"], it["iterations"]) + secrets
            # AlterUserScramCredentials with no deletion and one upsertion. The one result follows the user's name.
            response = self.call((51, 0, b"\0\1\2" + row + b"\0\0")).data
            assert response[7 + len(user):][:2] == bytes(2), response
        self.grant(user, rights)

    def grant(self, user: str, rights: list[str]) -> None:
        for it in (acl(user, right) for right in rights):
            resource = bytes([it["resourceType"]]) + text(it["resourceName"]) + bytes([it["resourcePatternType"]])
            entry = text(it["principal"]) + text(it["host"]) + bytes([it["operation"], it["permissionType"]])
            assert self.call((30, 1, array([resource + entry]))).take("iih")[2] == 0, f"CreateAcls refuses {it}"

    def committed(self, group: str, topic: str) -> int:
        """The group's offset of partition 0, by OffsetFetch."""
        response = self.call((9, 1, text(group) + array([text(topic) + array([bytes(4)])])))
        response.take("i"), response.text()
        return int(response.take("iiq")[2])
