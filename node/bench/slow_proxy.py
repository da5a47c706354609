"""A proxy for HTTP on loopback that delays and counts the requests."""

import contextlib
import os
import socket
import threading
import time
from collections import Counter

PIECE = 1 << 20
METHODS = (b"GET ", b"PUT ", b"DELETE ")


class SlowProxy:
    """It parses nothing: a request begins where a read begins with a method, because the client does not pipeline."""

    def __init__(self, port: int) -> None:
        self.server, self.listener = port, socket.create_server(("127.0.0.1", 0))
        self.endpoint = f"http://127.0.0.1:{self.listener.getsockname()[1]}"
        self.delay_seconds = 0.0
        self.requests: Counter[str] = Counter()
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            client, server = self.listener.accept()[0], socket.create_connection(("127.0.0.1", self.server))
            for it in client, server:
                it.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=self.pass_requests, args=(client, server), daemon=True).start()
            threading.Thread(target=pass_responses, args=(server, client), daemon=True).start()

    def pass_requests(self, client: socket.socket, server: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := client.recv(PIECE):
                if data.startswith(METHODS):
                    self.requests[data[:data.index(b" ")].decode()] += 1
                    time.sleep(self.delay_seconds)
                server.sendall(data)
            server.shutdown(socket.SHUT_WR)


def pass_responses(server: socket.socket, client: socket.socket) -> None:
    """Copies nothing, so that the proxy takes little of the two cores."""
    out, into = os.pipe()
    with contextlib.suppress(OSError):
        while left := os.splice(server.fileno(), into, PIECE):
            while left:
                left -= os.splice(out, client.fileno(), left)
        client.shutdown(socket.SHUT_WR)
    os.close(out)
    os.close(into)
