"""CoAP clients: libcoap's programs, and single messages that aiocoap encodes."""

import itertools
import socket
import subprocess
from typing import Any

from aiocoap import ACK, CON, EMPTY, Code, Message, Type
from bench import PASSWORD, PATIENCE, Bench, Node

PORT = 5683


def login(name: str = "juliet") -> str:
    return f"user={name}&password={PASSWORD}"


def single(bench: Bench, *settings: str) -> Node:
    listeners = [f"gateway.coap.listen={bench.host}:{PORT}", f"gateway.coap.listen_tls={bench.host}:{PORT + 1}"]
    return bench.single(*listeners, *settings)


def libcoap(*arguments: str, library: str = "gnutls") -> str:
    """What coap-client prints: the payload, or an error's code and text."""
    command = [f"coap-client-{library}", "-v0", *arguments]
    return subprocess.check_output(command, stderr=subprocess.STDOUT, text=True, timeout=PATIENCE).strip()


class Udp:
    """A client without automatic block-wise transfer, so that a check decides about every message."""

    def __init__(self, bench: Bench, query: str = login(), port: int = PORT) -> None:
        self.socket = bench.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        self.socket.settimeout(PATIENCE)
        self.socket.connect((bench.host, port))
        self.query, self.ids = query.split("&"), itertools.count(1)
        self.seen: set[int] = set()

    def send(self, code: Code, path: str, payload: bytes = b"", token: bytes = b"", **options: Any) -> bytes:
        message = Message(code=code, payload=payload, uri_path=path.split("/"), uri_query=self.query, **options)
        message.mtype, message.mid, message.token = CON, next(self.ids), token
        self.socket.send(datagram := message.encode())
        return datagram

    def receive(self, answer: Type = ACK) -> Message:
        """The next message, other than empty acknowledgements and retransmissions."""
        while True:
            message = Message.decode(self.socket.recv(2048))
            if message.mtype == CON:
                self.socket.send(bytes([0x40 | answer << 4, 0]) + message.mid.to_bytes(2, "big"))
                if message.mid in self.seen:
                    continue
                self.seen.add(message.mid)
            if (message.mtype, message.code) != (ACK, EMPTY):
                return message

    def __call__(self, expected: str, code: Code, path: str, payload: bytes = b"", **options: Any) -> Message:
        self.send(code, path, payload, **options)
        response = self.receive()
        assert response.code.dotted == expected, (path, response.code, response.payload)
        return response
