#!/usr/bin/env python3
"""A long run of three nodes, with a random fault every few minutes: nothing acknowledged may be lost, and nothing may grow.

MQTT and XMPP devices connect with TLS through a balancer, are under access rules, and lose their connections now and then. Their readings go through a
stream and a sink into PostgreSQL, commands and chat messages come to them, and the cluster ships a continuous backup to a directory.
The first node is frozen and cut off like the others, but never restarted, so that a leak has time to show.

A figure is level if its median in the last quarter of the run is hardly above that in the third. The stream and the backup keep an
eighth of the run. All processes are in a network namespace of their own, which takes `unshare`, `ip` and `nft`.

Exit code 1: a message is missing, twice or out of order, a figure is not level, or the cluster did not recover from a fault.
"""

import argparse
import csv
import json
import os
import shutil
import statistics
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Iterable
from contextlib import ExitStack
from dataclasses import asdict, dataclass, field
from typing import Any

import command
import host
import pipeline
import runs
from cluster import CORES, Cluster, say, until
from command import Table, number
from postgres import Postgres
from servers import keep_nothing
from soak_faults import Faults

MIB = 1 << 20
SAMPLES = 480
MEMORY, DISK, BACKUP, CPU = "memory of the first node, MiB", "disk of all nodes, MiB", "backup, MiB", "CPU for a message, µs"
# By how much a figure may rise from the third quarter to the last. Compactions and the machine's other work move some of them.
RISE_MAX = {MEMORY: 1.05, DISK: 1.1, BACKUP: 1.1, CPU: 1.1}
STAMPS = "select split_part(payload->>'stamp', ':', 2), split_part(payload->>'stamp', ':', 4) from heronry_records order by id"
RULES = """rule = [
  {who = ["*"], allow = ["publish"], topics = ["devices/${account}/#"]},
  {who = ["*"], allow = ["subscribe"], topics = ["commands/${account}/#"]},
  {who = ["BACKEND"], allow = ["publish"], topics = ["commands/#"]},
]
"""
# The groups whose readings become rows.
REPORTING = ("mqtt", "mqtt5", "xmpp")


@dataclass
class Result:
    minutes: float
    setup: str
    # For each figure, pairs of the minute and its value.
    series: dict[str, list[tuple[float, float]]] = field(default_factory=dict)
    # The minute of each fault, its name, and the seconds from its end until the cluster was healthy.
    faults: list[tuple[float, str, float]] = field(default_factory=list)
    counts: dict[str, int] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)

    def quarters(self, name: str) -> list[float]:
        """The median of each quarter of the run; not a number for one without a sample."""
        parts = ([value for minute, value in self.series.get(name, []) if int(4 * minute / self.minutes) == part] for part in range(4))
        return [statistics.median(part or [float("nan")]) for part in parts]

    def rising(self) -> list[str]:
        return [name for name, rise in RISE_MAX.items() if not self.quarters(name)[3] <= rise * self.quarters(name)[2]]

    def verdict(self) -> str:
        wrong = self.failures + [f"not level: {name}" for name in self.rising()]
        return f"Failed: {'; '.join(wrong)}." if wrong else "Passed: nothing acknowledged is lost, and memory, disk and CPU are level."

    def tables(self) -> dict[str, Table]:
        return {"Books": [["", "count"], *([name, number(count)] for name, count in self.counts.items())],
                "Medians": [["quarter", *"1234"], *([name, *map(number, self.quarters(name))] for name in self.series)],
                "Faults": [["minute", "fault", "healthy after, s"], *([number(at), name, number(took)] for at, name, took in self.faults)]}


def through_balancer(cluster: Cluster, protocol: str) -> dict[str, Any]:
    """A server of a scenario at one address, from which the kernel leads each connection to a random node."""
    address, nodes = f"{cluster.network}.100", ", ".join(f"{index} : {node.address}" for index, node in enumerate(cluster.of(CORES)))
    server = runs.server([cluster.nodes[1]], protocol, tls=True)
    port = server["addresses"][0].rpartition(":")[2]
    rule = f"ip daddr {address} tcp dport {port} dnat to numgen random mod {len(CORES)} map {{ {nodes} }}"
    subprocess.run(["nft", f"table ip balancer {{ chain {protocol} {{ type nat hook output priority 0; {rule}; }}; }}"], check=True)
    return server | {"addresses": [f"{address}:{port}"]}


def scenario(options: argparse.Namespace, cluster: Cluster) -> runs.Scenario:
    """Half of the devices speak each protocol. The account after theirs is the backend's."""
    interval, part = options.interval, options.devices // 20
    reading = {"topic": "devices/u{n}/reading", "interval": runs.duration(interval)}
    groups: dict[str, dict[str, Any]] = {
        "mqtt": {"count": 6 * part, "behaviour": "meter", "publish": reading, "subscribe": {"topic": "commands/u{n}/#"}},
        "mqtt5": {"count": 4 * part, "behaviour": "meter", "publish": reading | {"retain": True}, "session": "clean"},
        "xmpp": {"count": 8 * part, "behaviour": "meter", "publish": reading},
        "talkers": {"count": part, "server": "xmpp", "publish": {"to": "listeners", "interval": runs.duration(interval)}},
        "listeners": {"count": options.devices - 19 * part, "server": "xmpp"},
        "backend": {"count": 1, "server": "mqtt5", "publish": {
            "topic": "commands/u{thing}/set", "things": 6 * part, "interval": runs.duration(5 * interval), "qos": 2}},
    }
    first = 0
    for name, group in groups.items():
        groups[name] = {"server": name, "first": first, "session": "persistent", "keep_alive": "2m",
                        "churn": runs.duration(20 * interval), "offline": runs.duration(interval / 4)} | group
        first += group["count"]
    return {"name": "soak", "seed": options.seed, "warmup": "0s", "duration": runs.duration(60 * options.minutes), "drain": "5m", "patience": "5m",
            "servers": {protocol: through_balancer(cluster, protocol) for protocol in REPORTING}, "groups": groups,
            # The load tool excuses a loss when an XMPP session is not resumed, and Heronry promises more.
            "thresholds": {"dropped": 0}}


def wrong_rows(sent: list[int], acknowledged: list[int], rows: Iterable[tuple[int, int]]) -> dict[str, int]:
    """Compares the devices' books with the rows (device, number from 0). A reading without an acknowledgement may be a row or not."""
    rows = list(rows)
    counts, found = pipeline.count(sent, rows), Counter(device for device, reading in set(rows) if reading < sent[device])
    return {"readings missing": sum(max(0, count - found[device]) for device, count in enumerate(acknowledged)), "rows twice": counts.twice,
            "rows out of order": counts.out_of_order, "rows never sent": counts.never_acknowledged}


class Soak:
    def __init__(self, options: argparse.Namespace, result: Result, running: ExitStack) -> None:
        """Starts all processes, which end with `running`, and waits until the devices are connected."""
        self.options, self.result, kept = options, result, f"{max(60, round(60 * options.minutes / 8))}s"
        self.postgres = running.enter_context(Postgres(host.free_ports(1)))
        self.cluster = cluster = running.enter_context(Cluster(options.bin / "heronry", edges=CORES, settings=dict(options.settings), mqtt=True))
        running.callback(self.keep_logs)
        self.first, self.backup, self.books = cluster.nodes[1], cluster.directory / "backup", cluster.directory / "books.csv"
        self.backup.mkdir()
        for node in cluster.nodes.values():
            node.flags += [f"--set=backup.to={self.backup}", f"--set=backup.keep={kept}", f"--set=backup.base_interval={kept}"]
        cluster.start()
        cluster.create_accounts(options.devices + 1, command.PASSWORD)
        keep_nothing(cluster.binary, cluster.directory, self.first.flags, rules=RULES.replace("BACKEND", f"u{options.devices}"))
        self.first.tell(*f"stream add readings --topics devices/# --unique-by /stamp --max-age {kept}".split())
        self.first.tell(*f"sink add database --stream readings --to {self.postgres.url}".split())
        self.devices = running.enter_context(runs.Run(
            [options.bin / "heronry-loadtest"], cluster.directory / "devices", scenario(options, cluster), f"--acknowledged={self.books}"))
        self.devices.wait("hold")
        self.devices.release()
        self.began = time.monotonic()
        # CPU seconds and acknowledged messages at the last sample, unless a fault was under way.
        self.used: tuple[float, int] | None = None

    def keep_logs(self) -> None:
        for log in self.cluster.directory.glob("*.log"):
            shutil.copy(log, self.options.out / f"soak-{log.name}")

    def minute(self) -> float:
        return (time.monotonic() - self.began) / 60

    def sample(self) -> None:
        if not all(map(self.cluster.alive, CORES)):
            raise RuntimeError("a node has ended by itself")
        figures = {MEMORY: host.private_bytes(self.first.pid) / MIB, BACKUP: host.directory_bytes(self.backup) / MIB,
                   DISK: sum(host.directory_bytes(self.cluster.directory / f"node-{core}") for core in CORES) / MIB,
                   "devices connected": self.devices.latest()["connected"]}
        before, self.used = self.used, (sum(host.cpu_seconds(node.pid) for node in self.cluster.of(CORES)), self.devices.counts["acknowledged"])
        if before and self.used[1] > before[1]:
            figures[CPU] = 1e6 * (self.used[0] - before[0]) / (self.used[1] - before[1])
        for name, value in figures.items():
            self.result.series.setdefault(name, []).append((self.minute(), value))

    def watch(self, until_minute: float) -> None:
        self.used = None
        while self.minute() < until_minute and not self.devices.has_ended():
            self.sample()
            time.sleep(max(1, 60 * self.options.minutes / SAMPLES))
        say(f"minute {self.minute():.0f}: " + "; ".join(f"{name} {number(values[-1][1])}" for name, values in self.result.series.items()))

    def suffer(self) -> None:
        options = self.options
        faults = Faults(self.cluster, self.postgres, options.seed, longest_seconds=10 * options.fault_minutes)
        while (due := self.minute() + options.fault_minutes * faults.random.uniform(0.5, 1.2)) < options.minutes - options.fault_minutes / 4:
            self.watch(due)
            minute, name, ended = self.minute(), faults.next(), time.monotonic()
            say(f"minute {minute:.0f}: {name}")
            until(pipeline.PATIENCE_SECONDS, lambda: all(node.ask("status", "--json") for node in self.cluster.of(CORES)))
            self.result.faults.append((minute, name, time.monotonic() - ended))
        self.watch(options.minutes)

    def count(self) -> None:
        self.devices.process.wait()
        self.devices.has_ended()
        shutil.copy(self.devices.result, self.options.out / "soak-devices.json")
        outcome = json.loads(self.devices.result.read_text())
        self.result.failures += [] if outcome["passed"] else [runs.missed(outcome)]
        names = ("sent", "acknowledged", "refused", "unacknowledged", "delivered", "lost", "dropped", "repeated", "out_of_order", "disconnects", "sessions_lost")
        self.result.counts |= {name.replace("_", " "): outcome["totals"][name] for name in names}
        until(pipeline.PATIENCE_SECONDS, lambda: pipeline.has_no_lag(self.cluster))
        with self.books.open() as file:
            books = sorted((row for row in csv.DictReader(file) if row["group"] in REPORTING), key=lambda row: int(row["device"]))
        sent, acknowledged = ([int(row[column]) for row in books] for column in ("sent", "acknowledged"))
        rows = [(int(device), int(reading) - 1) for device, reading in self.postgres.query(STAMPS)]
        wrong = wrong_rows(sent, acknowledged, rows) | {"devices without a reading": acknowledged.count(0)}
        self.result.counts |= {"readings sent": sum(sent), "readings acknowledged": sum(acknowledged), "rows": len(rows)} | wrong
        self.result.failures += [f"{number(count)} {name}" for name, count in wrong.items() if count]
        self.cluster.kill()
        self.first.tell("restore", str(self.backup), "--check")


def isolate() -> None:
    """Starts this program again in a network namespace, where it may drop packets."""
    if os.environ.get("SOAK_ISOLATED") != str(os.getpid()):
        subprocess.run([command.ROOT / "tools/postgres.sh"], check=True, stdout=subprocess.DEVNULL)
        rights = [] if os.geteuid() == 0 else ["--map-current-user", "--keep-caps"]
        os.execvpe("unshare", ["unshare", "--net", *rights, sys.executable, *sys.argv], os.environ | {"SOAK_ISOLATED": str(os.getpid())})
    for line in ("ip link set lo up", "nft list ruleset"):
        subprocess.run(line.split(), check=True)


def main(options: argparse.Namespace) -> bool:
    isolate()
    host.raise_open_files()
    result = Result(options.minutes, f"Three nodes and {number(options.devices)} devices, each with a message every {options.interval:g} s, "
                                     f"for {options.minutes:g} minutes on {command.this_machine()}. The seed is {options.seed}.")
    say(result.setup)
    try:
        with ExitStack() as running:
            soak = Soak(options, result, running)
            soak.suffer()
            soak.count()
    except (*command.FAILURES, KeyboardInterrupt) as error:
        result.failures.append(f"the run stopped early: {str(error) or 'interrupted'}")
    text = "\n\n".join([result.setup, *map(command.markdown, result.tables().values()), result.verdict()])
    print(text)
    command.write_report(options.out / "soak.md", text)
    command.write_json(options.out / "soak.json", asdict(result))
    has_passed = not (result.failures or result.rising())
    plots = ({"plot": {"title": name, "x": "minutes", "lines": [{"name": name, "points": points}]}} for name, points in result.series.items())
    command.write_page(options, options.out / "soak.html", "A long run of Heronry", [
        {"passed" if has_passed else "failed": result.verdict()}, {"text": result.setup}, *plots, *({"table": it} for it in result.tables().items())])
    return has_passed


if __name__ == "__main__":
    flags = command.parser(__doc__, writes=False)
    flags.add_argument("--minutes", type=command.above_zero, default=120, help="(%(default)s)")
    flags.add_argument("--devices", type=command.at_least(20), default=10_000, help="(%(default)s)")
    flags.add_argument("--interval", type=command.above_zero, default=60, help="seconds between the readings of a device (%(default)s)")
    flags.add_argument("--fault-minutes", type=command.above_zero, default=4, help="about how long from one fault to the next (%(default)s)")
    flags.add_argument("--seed", type=int, default=int(time.time()), help="decides the faults and the devices' times (the time of day)")
    command.add_settings(flags)
    command.run(main, flags)
