"""A lone node with offline sessions: its memory, and the time from its start to the first PUBACK."""

import socket
import statistics
import struct
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import command
import host
import runs
from cluster import MQTT_PORT, START_SECONDS, Cluster, Node
from failover_fleet import PER_EDGE, idle_group
from servers import keep_nothing

STARTS, SETTLE_SECONDS, RETRY_SECONDS = 3, 5, 0.002
# A closed socket keeps its local port for a minute, but only towards one listener. Binding to other sources would search all ports each time.
PORTS = MQTT_PORT, *range(MQTT_PORT + 10, MQTT_PORT + 25)


@dataclass
class Stored:
    sessions: int
    # Resident and private, after the last logout.
    memory_bytes: int
    # The median of several starts.
    start_seconds: float


def packet(kind: int, body: bytes) -> bytes:
    """An MQTT packet of less than 128 bytes."""
    return bytes([kind, len(body)]) + body


def text(value: str) -> bytes:
    return struct.pack(">H", len(value)) + value.encode()


def is_acknowledged(node: Node) -> bool:
    """Logs in and publishes with QoS 1 (MQTT 3.1.1 §3.1, §3.3)."""
    with suppress(OSError), socket.create_connection((node.address, MQTT_PORT), START_SECONDS) as client, client.makefile("rb") as answers:
        client.sendall(packet(0x10, text("MQTT") + b"\x04\xc2\0\0" + text("probe") + text("u0") + text(command.PASSWORD))
                       + packet(0x32, text("probe") + b"\0\x01"))
        return answers.read(8) == packet(0x20, b"\0\0") + packet(0x40, b"\0\x01")
    return False


def start(node: Node) -> float:
    node.stop()
    began = time.monotonic()
    node.start()
    while not is_acknowledged(node):
        if time.monotonic() > began + START_SECONDS:
            raise RuntimeError(f"the node has acknowledged nothing for {START_SECONDS} s after its start")
        time.sleep(RETRY_SECONDS)
    return time.monotonic() - began


def measure(program: Path, load_tool: Path, steps: Sequence[int], settings: dict[str, str]) -> Iterator[Stored]:
    """Fills one node up to each of these numbers of sessions. The accounts of a step are imported with it."""
    with Cluster(program, cores=(1,), edges=(1,), settings=settings, mqtt=True) as cluster:
        node, stored, accounts = cluster.nodes[1], 0, 0
        addresses = [f"{node.address}:{port}" for port in PORTS]
        server = runs.server([node]) | {"addresses": addresses}
        node.flags = [f"gateway.mqtt.listen={','.join(addresses)}" if flag.startswith("gateway.mqtt.listen=") else flag for flag in node.flags]
        cluster.start()
        keep_nothing(program, cluster.directory, node.flags)
        for sessions in steps:
            cluster.create_accounts(max(sessions, 1) - accounts, command.PASSWORD, first=accounts)
            accounts = max(sessions, 1)
            for first in range(stored, sessions, PER_EDGE):
                scenario = {"name": "stored", "warmup": "0s", "duration": "1ms", "servers": {"mqtt": server},
                            "groups": {"devices": idle_group(min(PER_EDGE, sessions - first), first, "mqtt")}}
                with runs.Run([load_tool], cluster.directory / "stored", scenario) as run:
                    # Killed, because at the end of a run the load tool removes its sessions.
                    run.wait("hold")
            stored = sessions
            time.sleep(SETTLE_SECONDS)
            if (found := node.metric('heronry_shard_sessions{state="detached"')) < sessions:
                raise RuntimeError(f"the node has {command.number(found)} offline sessions instead of {command.number(sessions)}")
            yield Stored(sessions, host.private_bytes(node.pid), statistics.median(start(node) for _ in range(STARTS)))
