#!/usr/bin/env python3
"""The memory of an idle MQTT device that its maker manages, beside that of a plain account.

Devices come in batches. Each connects, subscribes, publishes one reading, and stays. A managed one is also a thing with tags under a rule
with `things`, has a waiting command, is searched for, and has its reading in a stream, whose records are indexed by publisher.
The figure is the growth of the node's memory after the first fifth, once the store has given back its caches.

Exit code 1: a managed device takes over a tenth more.
"""

import argparse
import asyncio
import http.client
import json
from contextlib import closing

import command
import host
from servers import FLEET_RULES, keep_nothing
from things import REPORT, Client, Node

BATCH, CONNECTED_AT_ONCE, SETTLE_SECONDS, RATIO_MAX = 500, 20, 40, 1.1
STANDING = '{who = ["role:backend"], allow = ["read", "control"], things = ["*"]}'


class Managed(Node):
    rules, recorded = FLEET_RULES.replace("[", f"[{STANDING}, ", 1), "devices/#"

    def manage(self, numbers: range) -> None:
        self.add_things(numbers)
        headers = {"Authorization": f"Bearer {(self.directory / 'data/admin.token').read_text().strip()}", "Content-Type": "application/json"}
        with closing(http.client.HTTPConnection("127.0.0.1", self.port_http, timeout=60)) as api:
            for number in numbers:
                api.request("POST", "/api/v1/commands", json.dumps({"device": f"u{number}", "topic": "unheard", "payload": "log"}), headers)
                response = api.getresponse()
                if (answer := response.read()) and response.status != 201:
                    raise RuntimeError(f"a command is refused: {answer.decode()}")
        self.order("device", "list", "--count-by", "tag.MODEL")


class Plain(Managed):
    rules, recorded = FLEET_RULES, "unused"

    def manage(self, numbers: range) -> None:
        pass


async def device_bytes(node: Managed, devices: int) -> float:
    async def connect(numbers: range) -> None:
        for number in numbers:
            clients.append(client := await Client.of(node, number))
            await client.subscribe(f"commands/u{number}/#")
            await client.publish(f"devices/u{number}/reading", [REPORT % 1])

    node.create_accounts(devices, command.PASSWORD)
    keep_nothing(node.binary, node.directory, node.arguments(), rules=node.rules)
    node.order("stream", "add", "readings", "--topics", node.recorded)
    node.bytes_after_restart()
    clients, sizes, rest = list[Client](), list[int](), range(devices // 5, devices)
    for numbers in range(rest.start), rest:
        for batch in (numbers[first:first + BATCH] for first in range(0, len(numbers), BATCH)):
            node.manage(batch)
            await asyncio.gather(*(connect(batch[part::CONNECTED_AT_ONCE]) for part in range(CONNECTED_AT_ONCE)))
        await asyncio.sleep(SETTLE_SECONDS)
        sizes.append(host.private_bytes(node.pid))
    for client in clients:
        client.close()
    return (sizes[1] - sizes[0]) / len(rest)


def main(options: argparse.Namespace) -> bool:
    def measure(kind: type[Managed]) -> float:
        with kind(options.bin / "heronry", host.free_ports(5), mqtt=True) as node:
            node.start()
            return asyncio.run(device_bytes(node, options.devices))

    host.raise_open_files()
    plain, managed = measure(Plain), measure(Managed)
    print(command.markdown([["idle device", "bytes"], ["plain", command.number(plain)], ["managed", command.number(managed)]]))
    print(f"\n{command.number(options.devices)} devices; {command.this_machine()}")
    return managed <= RATIO_MAX * plain


if __name__ == "__main__":
    flags = command.parser(__doc__, writes=False)
    flags.add_argument("--devices", type=command.at_least(5 * BATCH), default=19_000)
    command.run(main, flags)
