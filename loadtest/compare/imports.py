#!/usr/bin/env python3
"""The CPU time of `heronry thing import`, over that of `heronry user import` for as many accounts.

Each import has a new node with one processor, and the time is that of the node and of the command together. The things have three
tags, and the import makes their accounts. Deriving the keys of passwords costs both the same and hides the rest, so without
--passwords the accounts bring ready keys and the things have none.

Exit code 1: a target is missed.
"""

import argparse
import os
from collections.abc import Callable
from statistics import median

import command
import host
from things import Node

RATIO_MAX = 3
OWNERS = 1000


def cpu_seconds(options: argparse.Namespace, work: Callable[[Node], None], accounts: int = 0) -> float:
    """Of some work on a node that has so many accounts."""
    with Node(options.bin / "heronry", host.free_ports(5), max(os.sched_getaffinity(0)), mqtt=True) as node:
        def used() -> float:
            return float(host.cpu_seconds(node.pid)) + os.times().children_user + os.times().children_system

        node.start()
        if accounts:
            node.create_accounts(accounts, command.PASSWORD)
        before = used()
        work(node)
        return used() - before


def main(options: argparse.Namespace) -> bool:
    def load(node: Node, kind: str, columns: str, cells: Callable[[int], str]) -> None:
        file, password = node.directory / "import.csv", command.PASSWORD if options.passwords else ""
        file.write_text(f"jid,password{columns}\n" + "".join(f"p{n}@localhost,{password}{cells(n)}\n" for n in range(options.things)))
        node.order(kind, "import", str(file))

    def accounts(node: Node) -> None:
        if options.passwords:
            load(node, "user", "", lambda _: "")
        else:
            node.create_accounts(options.things, command.PASSWORD)

    def unclaimed(node: Node) -> None:
        load(node, "thing", ",SN,KEY,MODEL", lambda n: f",{n},k{n},pump")

    def owned(node: Node) -> None:
        load(node, "thing", ",SN,KEY,MODEL,owner", lambda n: f",{n},k{n},pump,u{n % OWNERS}")

    rounds = [[cpu_seconds(options, accounts), cpu_seconds(options, unclaimed), cpu_seconds(options, owned, OWNERS)] for _ in range(options.rounds)]
    costs, number = [median(seconds) for seconds in zip(*rounds)], command.number
    rows = [[name, number(cost), number(cost / costs[0])] for name, cost in zip(("accounts", "things", "things with owners"), costs)]
    print(command.markdown([["", "seconds of CPU", f"over accounts, at most {RATIO_MAX}"], *rows]))
    print(f"\n{number(options.things)} of each; {command.this_machine()}")
    return bool(max(costs) <= RATIO_MAX * costs[0])


if __name__ == "__main__":
    flags = command.parser(__doc__, writes=False)
    flags.add_argument("--things", type=command.at_least(1000), default=50_000)
    flags.add_argument("--passwords", action="store_true", help="each line has a password")
    flags.add_argument("--rounds", type=command.at_least(1), default=3)
    command.run(main, flags)
