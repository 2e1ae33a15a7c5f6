"""The AMQP 1.0 gateway: rhea as a client (amqp.mjs), and malformed frames."""

import re
import socket
import struct
import subprocess
from pathlib import Path

from bench import PASSWORD, PATIENCE, Bench, Node, run, tool, until

SASL, AMQP = b"AMQP\3\1\0\0", b"AMQP\0\1\0\0"
CLOSED = re.compile(rb"amqp:[a-z:-]+\xa1")  # a condition, and the start of its description


def frame(descriptor: int, *fields: bytes, kind: int = 0) -> bytes:
    body = bytes([0, 0x53, descriptor]) + listed(*fields)
    return struct.pack(">IBBH", len(body) + 8, 2, kind, 0) + body


def listed(*items: bytes) -> bytes:
    return struct.pack(">BII", 0xD0, sum(map(len, items)) + 4, len(items)) + b"".join(items)


PLAIN = f"\0juliet\0{PASSWORD}".encode()
LOGIN = SASL + frame(0x41, b"\xa3\5PLAIN", bytes([0xA0, len(PLAIN)]) + PLAIN, kind=1) + AMQP + frame(0x10, b"\xa1\1c")


def bad_input(bench: Bench) -> None:
    def answer(greeting: bytes, after_open: bytes = b"") -> bytes:
        with socket.create_connection((bench.host, 5672), PATIENCE) as client:
            client.sendall(greeting)
            received = b""
            while not CLOSED.search(received) and (more := client.recv(4096)):
                received += more
                if after_open and b"ANONYMOUS-RELAY" in received:
                    client.sendall(after_open)
                    after_open = b""
            return received

    assert answer(b"AMQP\0\0\x09\1") == answer(AMQP) == SASL
    assert answer(SASL + frame(0x41, b"\xb3\xff\xff\xff\xff", kind=1)).endswith(b"\x50\1"), "the outcome is auth"
    deep = b"\x40"
    for _ in range(10_000):
        deep = listed(deep)
    assert b"amqp:decode-error" in answer(LOGIN, frame(0x11, deep))
    assert b"amqp:session:unattached-handle" in answer(LOGIN, frame(0x14, b"\x43"))
    assert b"amqp:invalid-field" in answer(LOGIN, frame(0x15, b"\x41", b"\x43", b"\x70\xff\xff\xff\xff"))
    for size in (5, 1 << 30):
        assert b"amqp:connection:framing-error" in answer(LOGIN, struct.pack(">I", size))


def close_costs_nothing(bench: Bench, node: Node) -> None:
    """A client that never answers the gateway's close. A thread that spins for it runs two seconds."""

    def seconds() -> dict[Path, float]:
        threads = Path(f"/proc/{node.process.pid}/task").glob("*/schedstat")
        return {thread: int(thread.read_text().split()[0]) / 1e9 for thread in threads}

    with socket.create_connection((bench.host, 5672), PATIENCE) as client:
        client.sendall(LOGIN)
        received = b""
        while b"ANONYMOUS-RELAY" not in received:
            received += client.recv(4096)
        before = seconds()
        client.sendall(frame(0x14, b"\x43"))
        while client.recv(4096):
            pass
        until(lambda: node.metric("heronry_gateway_connections") == 0)
        assert max(after - before.get(thread, 0) for thread, after in seconds().items()) < 0.3


def check_rhea_after_bad_input(bench: Bench) -> None:
    listeners = {"amqp.listen": 5672, "amqp.listen_tls": 5671, "http.listen": 8080}
    node = bench.single(*(f"gateway.{key}={bench.host}:{port}" for key, port in listeners.items()))
    bad_input(bench)
    close_costs_nothing(bench, node)
    command = ["node", Path(__file__).with_suffix(".mjs"), bench.host, node.certificate, bench.options.heronry, *node.flags]
    subprocess.run(command, env={**bench.environment, "NODE_PATH": tool("npm.sh")}, timeout=2 * PATIENCE, check=True)


if __name__ == "__main__":
    run(globals())
