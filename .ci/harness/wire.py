"""Kafka requests by hand, for what a real client would retry, hide or never send.

The encoder is .ci/power/wire.py. This module adds what that one lacks: TLS, logins and flexible versions.
"""
import base64
import hashlib
import hmac
import socket
import ssl
import struct
from collections.abc import Sequence
from typing import NamedTuple, Self

from wire import Client, Reader, array, batch, create, fetch, fetched, produce, produced, records, text, topic_error

__all__ = ["Reader", "array", "batch", "fetch", "fetched", "produce", "produced", "records", "text"]

METADATA, FIND_COORDINATOR, SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE = 3, 10, 17, 18, 36
CLOSED = (ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError)


class SaslResponse(NamedTuple):
    error: int
    text: str = ""
    message: bytes = b""


def trusting(authority: str, certificate: str | None = None) -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=authority)
    if certificate:
        context.load_cert_chain(certificate)
    return context


def header(key: int, version: int) -> bytes:
    """Has no client id."""
    return struct.pack(">hhih", key, version, 1, -1)


def framed(request: bytes) -> bytes:
    return struct.pack(">i", len(request)) + request


def compact(data: bytes) -> bytes:
    """A string or bytes of a flexible version."""
    size, head = len(data) + 1, b""
    while size > 0x7F:
        size, head = size >> 7, head + bytes([size & 0x7F | 0x80])
    return head + bytes([size]) + data


class Connection(Client):
    """`first` is the first correlation id, and `source` the address that the broker sees."""

    def __init__(self, port: int, tls: ssl.SSLContext | None = None, source: str = "", host: str = "127.0.0.1",
                 first: int = 0, limit: float = 60) -> None:
        self.socket = socket.create_connection((host, port), limit, (source, 0) if source else None)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self.next, self.rest = first, b""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def exchange(self, request: bytes) -> bytes | None:
        """Returns the response after its correlation id, or None if the broker closes the connection instead."""
        try:
            self.socket.sendall(framed(request))
            return bytes(self.receive()[1].data)
        except CLOSED:
            assert not self.rest, "the broker has closed the connection within a response"
            return None

    def create_topic(self, topic: str, partitions: int, configs: Sequence[tuple[str, str]] = ()) -> None:
        error = topic_error(self.call(create(topic, partitions, configs)))
        assert error == 0, f"creating {topic} gets error {error}"

    def coordinator(self, group: str) -> int | None:
        """The first request makes the broker create __consumer_offsets."""
        error, node = self.call((FIND_COORDINATOR, 0, text(group))).take("hi")
        return None if error else int(node)

    def is_served(self) -> bool:
        return self.exchange(header(METADATA, 1) + bytes(4)) is not None

    def versions(self) -> dict[int, tuple[int, int]]:
        """The lowest and the highest version of each API key."""
        response = self.exchange(header(API_VERSIONS, 0))
        assert response and response[:2] == bytes(2), response
        return {key: (low, high) for key, low, high in struct.iter_unpack(">hhh", response[6:])}

    def handshake(self, mechanism: str) -> None:
        response = self.exchange(header(SASL_HANDSHAKE, 1) + text(mechanism))
        assert response and response[:2] == bytes(2), f"{mechanism}: {response!r}"

    def authenticate(self, message: str) -> SaslResponse:
        response = self.exchange(header(SASL_AUTHENTICATE, 1) + framed(message.encode()))
        assert response, "the broker has closed the connection without an error code"
        error, length = struct.unpack_from(">hh", response)
        end = 4 + max(length, 0)
        return SaslResponse(error, response[4:end].decode(), response[end + 4:-8])

    def log_in(self, mechanism: str, user: str, secret: str) -> SaslResponse:
        """Returns the broker's last response."""
        self.handshake(mechanism)
        if mechanism == "PLAIN":
            return self.authenticate(f"\0{user}\0{secret}")
        if mechanism == "OAUTHBEARER":
            response = self.authenticate(f"n,,\1auth=Bearer {secret}\1\1")
            # In RFC 7628 a refusal is a challenge, and the error follows the client's acknowledgement.
            return self.authenticate("\1") if response.message else response
        return self.scram(f"sha{mechanism[-3:]}", user, secret)

    def scram(self, digest: str, user: str, password: str) -> SaslResponse:
        first = f"n={user},r=the-nonce-of-this-stage"
        response = self.authenticate(f"n,,{first}")
        assert response.error == 0, f"the first response shows whether the user exists: {response}"
        challenge = response.message.decode()
        nonce, salt, iterations = (it[2:] for it in challenge.split(","))
        salted = hashlib.pbkdf2_hmac(digest, password.encode(), base64.b64decode(salt), int(iterations))
        key, final = hmac.digest(salted, b"Client Key", digest), f"c=biws,r={nonce}"
        signature = hmac.digest(hashlib.new(digest, key).digest(), f"{first},{challenge},{final}".encode(), digest)
        proof = bytes(one ^ other for one, other in zip(key, signature, strict=True))
        return self.authenticate(f"{final},p={base64.b64encode(proof).decode()}")
