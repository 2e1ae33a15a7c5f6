#!/usr/bin/env python3
"""What things cost one node: a report, a profile that does not match, an idle thing, an owner's list, and a rollout.

The node has one processor. Each figure is a ratio within the run:

- CPU time for a report of three fields, over that for a QoS 1 publish of the same bytes to one subscriber
- the same for a publish of a thing whose profile does not have the topic
- the node's memory after a restart with all things, less that before they were things
- the time of `heronry thing list --owner` for each thing, with all things over that with a tenth
- p99 of 1 000 other messages a second during a rollout, over that before it. The connected things answer; the others sleep

Exit code 1: a target is missed.
"""

import argparse
import asyncio
import json
import os
import subprocess
import time
from collections.abc import Callable, Iterable
from statistics import median
from typing import Any

import command
import host
from servers import Heronry

REPORT = '{"On": true, "Level": %d, "Power": {"value": 8.5, "unit": "W"}}'
# Publishes that a client sends before it waits for their acknowledgements.
WINDOW = 16
PUBLISHERS = 20
BYSTANDERS = 10
CONNECT, CONNACK, PUBLISH, PUBACK, SUBSCRIBE, SUBACK = 0x10, 0x20, 0x30, 0x40, 0x82, 0x90
IDLE_BYTES_MAX = 100


class Node(Heronry):
    def environment(self) -> dict[str, str]:
        return {"HERONRY_THINGS__PROFILES": "tasmota"}

    def order(self, *words: str) -> str:
        return subprocess.check_output([self.binary, *words, *self.arguments()], text=True)

    def add_things(self, numbers: Iterable[int], profile: str = "") -> None:
        file = self.directory / "things.csv"
        file.write_text("jid,KEY,MODEL,profile\n" + "".join(f"u{number},k{number},lamp,{profile}\n" for number in numbers))
        self.order("thing", "import", str(file))

    def bytes_after_restart(self) -> int:
        self.stop()
        self.start()
        return host.private_bytes(self.pid)


def text(value: str) -> bytes:
    return len(value.encode()).to_bytes(2, "big") + value.encode()


class Client:
    """As much of MQTT 5 as the measurement needs."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader, self.writer = reader, writer
        self.answers: asyncio.Queue[int] = asyncio.Queue()
        self.on_message: Callable[[bytes], None] = lambda _: None
        self.reading = asyncio.create_task(self.read())

    @classmethod
    async def of(cls, node: Node, number: int) -> "Client":
        client = cls(*await asyncio.open_connection("127.0.0.1", node.port_mqtt))
        client.send(CONNECT, text("MQTT") + b"\x05\xc2\x00\x00\x00" + text("c") + text(f"u{number}") + text(command.PASSWORD))
        await client.answered()
        return client

    def send(self, kind: int, body: bytes) -> None:
        length = bytes([len(body)] if len(body) < 128 else [len(body) % 128 | 128, len(body) // 128])
        self.writer.write(bytes([kind]) + length + body)

    async def read(self) -> None:
        try:
            while True:
                kind, length = await self.reader.readexactly(2)
                if length >= 128:
                    length += 128 * ((await self.reader.readexactly(1))[0] - 1)
                self.take(kind & 0xf0, await self.reader.readexactly(length))
        except (asyncio.IncompleteReadError, OSError):
            self.answers.put_nowait(0x80)

    def take(self, kind: int, body: bytes) -> None:
        if kind == PUBLISH:
            end = 2 + int.from_bytes(body[:2], "big")
            self.send(PUBACK, body[end:end + 2])
            self.on_message(body)
        else:
            self.answers.put_nowait({CONNACK: body[1:2], PUBACK: body[2:3] or b"\0", SUBACK: body[-1:]}.get(kind, b"\x80")[0])

    async def answered(self) -> None:
        if (reason := await self.answers.get()) >= 0x80:
            raise RuntimeError(f"the node answers with the reason code {reason:#x}")

    async def subscribe(self, topics: str) -> None:
        self.send(SUBSCRIBE, b"\x00\x01\x00" + text(topics) + b"\x01")
        await self.answered()

    def begin(self, topic: str, payload: str, number: int = 1) -> None:
        self.send(PUBLISH | 2, text(topic) + number.to_bytes(2, "big") + b"\x00" + payload.encode())

    async def publish(self, topic: str, payloads: list[str]) -> None:
        for first in range(0, len(payloads), WINDOW):
            window = payloads[first:first + WINDOW]
            for number, payload in enumerate(window, 1):
                self.begin(topic, payload, number)
            for _ in window:
                await self.answered()

    def close(self) -> None:
        self.writer.close()


async def message_costs(node: Node, first: int, options: argparse.Namespace) -> list[float]:
    """Microseconds of CPU for a publish, a report, and a publish of a thing with a profile."""
    plain, reporting, profiled, readers = (range(first + part * PUBLISHERS, first + (part + 1) * PUBLISHERS) for part in range(4))
    node.add_things(reporting)
    node.add_things(profiled, "tasmota")
    clients = {number: await Client.of(node, number) for number in range(first, readers.stop)}
    for one, other, reader in zip(plain, profiled, readers):
        await clients[reader].subscribe(f"devices/{one}")
        await clients[reader].subscribe(f"devices/{other}")
    payloads = [REPORT % level for level in range(options.messages // PUBLISHERS)]

    async def cost(numbers: range) -> float:
        before = host.cpu_seconds(node.pid)
        await asyncio.gather(*(clients[n].publish("$things/report" if n in reporting else f"devices/{n}", payloads) for n in numbers))
        # Deliveries end after their acknowledgements.
        await asyncio.sleep(0.5)
        return (host.cpu_seconds(node.pid) - before) * 1e6 / (len(payloads) * PUBLISHERS)

    rounds = [[await cost(numbers) for numbers in (plain, reporting, profiled)] for _ in range(1 + options.rounds)]
    for client in clients.values():
        client.close()
    return [median(costs) for costs in zip(*rounds[1:])]


async def list_seconds(node: Node, owner: int, numbers: range, rounds: int) -> float:
    """Claims these things, and returns the time for each thing in the list of all up to them."""
    client = await Client.of(node, owner)
    await client.publish("$things/claim", [json.dumps({"tags": {"KEY": f"k{number}", "MODEL": "lamp"}}) for number in numbers])
    client.close()

    def once() -> float:
        began = time.monotonic()
        if len(json.loads(node.order("thing", "list", "--owner", f"u{owner}", "--json"))) != numbers.stop:
            raise RuntimeError("the owner's list is not whole")
        return (time.monotonic() - began) / numbers.stop

    return median(once() for _ in range(rounds))


async def rollout_latencies(node: Node, first: int, options: argparse.Namespace) -> tuple[float, list[float]]:
    """p99 of the bystanders in milliseconds: before a rollout, and in each period until it has come to all things."""
    async def answering(number: int) -> Client:
        client = await Client.of(node, number)
        client.on_message = lambda body: client.begin("$things/answer", '{"job": "v2", "state": "succeeded"}') if b'"job"' in body else None
        await client.subscribe("$things/events")
        return client

    async def p99() -> float:
        load = (f"mqtt --pairs {BYSTANDERS} --rate 1000 --first-user {first} --warm-up 1 --duration {options.seconds} "
                f"--server 127.0.0.1:{node.port_mqtt} --password-template {command.PASSWORD} --json -")
        printed = await asyncio.to_thread(subprocess.check_output, [options.bin / "heronry-loadtest", *load.split()])
        return float(json.loads(printed)["result"]["latency"]["p99_us"]) / 1000

    def is_through(rollout: Any) -> bool:
        return not rollout["searching"] and rollout["jobs"]["queued"] == rollout["asleep"] and rollout["jobs"]["succeeded"] == len(clients)

    clients = [await answering(number) for number in range(min(options.connected, options.things))]
    quiet, beside = median([await p99() for _ in range(options.rounds)]), list[float]()
    node.order("rollout", "add", "v2", "MODEL=lamp", "--document", "{}", "--rate", "30000")
    while not beside or not is_through(json.loads(node.order("rollout", "show", "v2", "--json"))):
        beside.append(await p99())
    return quiet, beside


async def measure(node: Node, options: argparse.Namespace) -> bool:
    things, number = options.things, command.number
    node.create_accounts(things + 1 + 2 * BYSTANDERS + 4 * PUBLISHERS, command.PASSWORD)
    publish, report, unmatched = await message_costs(node, things + 1 + 2 * BYSTANDERS, options)
    before = node.bytes_after_restart()
    node.add_things(range(things))
    few = await list_seconds(node, things, range(things // 10), options.rounds)
    many = await list_seconds(node, things, range(things // 10, things), options.rounds)
    idle = (node.bytes_after_restart() - before) / things
    quiet, beside = await rollout_latencies(node, things + 1, options)
    rows = [
        (f"a report ({number(report)} µs) over a QoS 1 publish ({number(publish)} µs)", report / publish, 1.3),
        (f"a publish that a profile does not match ({number(unmatched)} µs), likewise", unmatched / publish, 1.05),
        ("bytes of memory for an idle thing", idle, IDLE_BYTES_MAX),
        (f"a thing in a list of {number(things)} ({number(many * 1e6)} µs) over one in a list of a tenth", many / few, 1.5),
        (f"others' p99 during a rollout (worst period {number(max(beside))} ms) over that before ({number(quiet)} ms)", median(beside) / quiet, 2),
    ]
    print(command.markdown([["", "measured", "at most"], *([name, number(value), number(target)] for name, value, target in rows)]))
    print(f"\n{number(things)} things, of which {number(min(options.connected, things))} connect; {command.this_machine()}")
    return all(value <= target for _, value, target in rows)


def main(options: argparse.Namespace) -> bool:
    host.raise_open_files()
    *others, own = sorted(os.sched_getaffinity(0))
    os.sched_setaffinity(0, others or [own])
    with Node(options.bin / "heronry", host.free_ports(5), own, mqtt=True) as node:
        node.start()
        return asyncio.run(measure(node, options))


if __name__ == "__main__":
    flags = command.parser(__doc__, writes=False)
    flags.add_argument("--things", type=command.at_least(10), default=100_000)
    flags.add_argument("--connected", type=command.at_least(1), default=5000, help="of them, during the rollout (%(default)s)")
    flags.add_argument("--messages", type=command.at_least(PUBLISHERS), default=20_000, help="of each kind in a round (%(default)s)")
    flags.add_argument("--seconds", type=command.above_zero, default=10, help="of each period of latencies (%(default)s)")
    flags.add_argument("--rounds", type=command.at_least(1), default=3)
    command.run(main, flags)
