#!/usr/bin/env python3
"""How long a search among many devices takes on a node with one processor, and what it adds to the latency of others.

Every device is a thing with tags. Some have logged in and reported, which takes long to prepare.

Exit code 1: a target is missed.
"""

import argparse
import asyncio
import json
import os
import subprocess
import time
from statistics import median

import command
import host
from things import BYSTANDERS, REPORT, Client, Node

SEARCHES = [
    "--where offline_for>1s --where reported.Level<20 --count-by tag.MODEL",
    "--where reported.Level<20 --count",
    "--count-by tag.MODEL",
    "--sort name --limit 50",
]
SECONDS_FOR_A_MILLION, SECONDS_FOR_A_NAME, ADDED_MS = 10, 0.1, 2
IMPORTED_AT_ONCE, CONNECTED_AT_ONCE = 100_000, 50


async def report(node: Node, numbers: range) -> None:
    async def one_after_another(share: range) -> None:
        for number in share:
            client = await Client.of(node, number)
            await client.publish("$things/report", [REPORT % (number % 100)])
            client.close()

    await asyncio.gather(*(one_after_another(numbers[first::CONNECTED_AT_ONCE]) for first in range(CONNECTED_AT_ONCE)))


def seconds(node: Node, search: str) -> float:
    began = time.monotonic()
    node.order("device", "list", *search.split())
    return time.monotonic() - began


def p99_ms(node: Node, options: argparse.Namespace, searches: bool) -> float:
    words = (f"mqtt --pairs {BYSTANDERS} --rate 1000 --first-user {options.devices} --warm-up 1 --duration {options.seconds} "
             f"--server 127.0.0.1:{node.port_mqtt} --password-template {command.PASSWORD} --json {node.directory}/load.json")
    with subprocess.Popen([options.bin / "heronry-loadtest", *words.split()], stdout=subprocess.DEVNULL) as load:
        while searches and load.poll() is None:
            seconds(node, SEARCHES[0])
    if load.returncode:
        raise RuntimeError("the load has failed")
    return float(json.loads((node.directory / "load.json").read_text())["result"]["latency"]["p99_us"]) / 1000


def main(options: argparse.Namespace) -> bool:
    *others, own = sorted(os.sched_getaffinity(0))
    os.sched_setaffinity(0, others or [own])
    devices, rounds, number = range(options.devices), range(options.rounds), command.number
    with Node(options.bin / "heronry", host.free_ports(5), own, mqtt=True) as node:
        node.start()
        node.create_accounts(len(devices) + 2 * BYSTANDERS, command.PASSWORD)
        for first in devices[::IMPORTED_AT_ONCE]:
            node.add_things(devices[first:first + IMPORTED_AT_ONCE])
        asyncio.run(report(node, devices[:options.reporting]))
        targets = [(search, SECONDS_FOR_A_MILLION * len(devices) / 1e6) for search in SEARCHES] + [("--where name=u7", SECONDS_FOR_A_NAME)]
        rows = [(f"`{search}`, s", median(seconds(node, search) for _ in rounds), target) for search, target in targets]
        quiet, beside = map(median, zip(*([p99_ms(node, options, searches) for searches in (False, True)] for _ in rounds)))
        rows.append((f"what searches add to others' p99 of {number(quiet)} ms, ms", max(beside - quiet, 0), ADDED_MS))
    print(command.markdown([["", "measured", "at most"], *([name, number(value), number(target)] for name, value, target in rows)]))
    print(f"\n{number(len(devices))} things, of which {number(len(devices[:options.reporting]))} have reported; {command.this_machine()}")
    return all(value <= target for _, value, target in rows)


if __name__ == "__main__":
    flags = command.parser(__doc__, writes=False)
    flags.add_argument("--devices", type=command.at_least(10), default=1_000_000)
    flags.add_argument("--reporting", type=command.at_least(1), default=100_000, help="of them (%(default)s)")
    flags.add_argument("--seconds", type=command.above_zero, default=10, help="of each period of latencies (%(default)s)")
    flags.add_argument("--rounds", type=command.at_least(1), default=3)
    command.run(main, flags)
