"""The cluster, the load and the faults of outages.py."""

import argparse
import json
import math
import os
import re
import signal
import time
from collections import Counter
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import host
import runs
import throttle
from cluster import HURRY, Cluster, Node
from command import PASSWORD, number
from outages_rows import LIMITED_TO, Seen
from servers import keep_nothing
from testbed import WITH_US, Testbed

MACHINES, EDGES_PER_MACHINE = 3, 3
DEVICES_PER_PROCESS = 17_000
PROBE_SECONDS = 0.25
# After a fault the load is watched for at least the first time, and at most for the second.
WATCH_SECONDS, RECOVER_SECONDS = 4, 180
# There is no backlog when the latest messages took less than the first time, and those of at most the second are under way.
CALM_SECONDS, UNDER_WAY_SECONDS = 1, 0.25
# The cores take some seconds to declare an edge dead, and a grace period begins then.
VERDICT_SECONDS = 10
CLOSES, BOUND = "heronry_edge_connections_closed_total", 'heronry_edge_connections{phase="bound"}'
GAINED, HELD = "heronry_raft_leaderships_gained_total", "heronry_raft_leaderships_held"


class Machines(Testbed):
    """Three machines, each with a core that is also an edge, or with a core and three edges. The nodes run with the shipped limits and
    time-outs, and no process is favoured."""

    def __init__(self, options: argparse.Namespace, setup: str, released: Path | None) -> None:
        cores = range(1, MACHINES + 1)
        edges = cores if setup == "both" else range(MACHINES + 1, MACHINES * (1 + EDGES_PER_MACHINE) + 1)
        super().__init__(options.bin, len(cores), len(edges), host.MemoryGuard(math.inf), options.out / f"logs-{setup}", options.shards)
        settings = {"gateway.mqtt.will_grace": runs.duration(options.grace), **dict(options.settings)}
        self.cluster = Cluster((released or options.bin) / "heronry", cores, edges, options.shards, settings, mqtt=True)

    def found(self, accounts: int) -> None:
        nodes = self.cluster.nodes.values()
        self.say(f"starting {len(nodes)} nodes of {self.cluster.binary}, with {number(accounts)} accounts")
        host.check_limits(accounts)
        for node in nodes:
            # A program that knows the key has been given a machine for each node.
            node.flags = [f"peer.machine=machine-{machine(node)}" if flag.startswith("peer.machine=") else flag for flag in node.flags]
            node.start(WITH_US)
        self.wait("the first core", lambda: bool(self.cores[0].ask("cluster", "status", "--json")))
        self.cluster.hurry()
        self.wait("the edges", lambda: all(edge.serves() for edge in self.edges))
        self.wait("the placement of shards", self.is_placed)
        self.cluster.create_accounts(accounts, PASSWORD)
        keep_nothing(self.cluster.binary, self.cluster.directory, self.cores[0].flags)
        for setting in HURRY:
            self.cores[0].tell("cluster", "set", setting)


def machine(node: Node) -> int:
    return int(node.number - 1) % MACHINES


def in_turn(edges: Sequence[Node]) -> list[Node]:
    """An order of the edges of all machines in which a device that takes the next one goes to either of the other machines."""
    threes = (edges[first:first + MACHINES] for first in range(0, len(edges), MACHINES))
    return [edge for a, b, c in threes for edge in (a, b, c, a, c, b)]


def pairs(edges: Sequence[Node], count: int, interval: float, first: int, name: str) -> runs.Scenario:
    """So many pairs of each protocol, with persistent sessions. Partners are at different edges and send each other messages."""
    scenario: runs.Scenario = {"name": name, "warmup": "0s", "duration": "1d", "drain": "1m", "patience": "10m", "logins_at_once": 64,
                               "servers": {}, "groups": {}}
    for index, (protocol, side, other) in enumerate((protocol, *sides) for protocol in ("mqtt5", "xmpp") for sides in ("ab", "ba")):
        group, partner = f"{protocol}-{name}-{side}", f"{protocol}-{name}-{other}"
        order = [*edges[index % 2:], *edges[:index % 2]]
        # Of an edge's addresses for XMPP, each group has one.
        addresses = [(runs.addresses([edge], protocol, False) * 2)[index % 2] for edge in order]
        scenario["servers"][group] = runs.server(order, protocol) | {"addresses": addresses}
        publish = {"interval": runs.duration(interval)} | ({"to": partner} if protocol == "xmpp" else {"topic": f"{partner}/{{n}}"})
        scenario["groups"][group] = {"server": group, "count": count, "user": f"u{{n+{first + index * count}}}", "session": "persistent", "publish": publish}
        scenario["groups"][group] |= {} if protocol == "xmpp" else {"subscribe": {"topic": f"{group}/{{n}}"}, "will": f"wills/{group}/{{n}}"}
    return scenario


class Load:
    """Devices at all edges, and probes at those of two machines. The third one is the victim of all faults."""

    def __init__(self, options: argparse.Namespace, testbed: Machines, devices: int) -> None:
        self.options, self.testbed, self.devices = options, testbed, devices
        # Beside the probes are a watcher of all wills, and a device that is cut at the start, to show that the watcher works.
        self.connections = devices + 4 * options.probes + 2
        self.rate = devices / options.interval + 4 * options.probes / PROBE_SECONDS
        testbed.found(self.connections)
        # The leader of the first shard has more duties than the others.
        self.core: Node = testbed.cluster.nodes[testbed.cluster.leaders()[0].get(0) or 1]
        self.edges = [edge for edge in testbed.edges if machine(edge) == machine(self.core)]
        self.probes = self.start("probes", self.probe_scenario())
        parts = math.ceil(devices / min(DEVICES_PER_PROCESS, host.raise_open_files() - 1000))
        scenario = pairs(in_turn(testbed.edges), devices // 4, options.interval, 0, "devices")
        self.parts = [self.start(f"part-{part}", scenario, f"--part={part}/{parts}") for part in range(parts)]
        while not all(run.has_reached("hold") for run in testbed.runs):
            self.sleep(runs.POLL_SECONDS)
        for run in testbed.runs:
            run.release()
        testbed.wait("the will of a device that was cut", lambda: self.total("wills") > 0)
        self.marked: tuple[Counter[str], Counter[str]] = Counter(), Counter()
        self.closed, self.fault_ended = self.closes(), time.monotonic()
        if self.see().calm_after is None:
            raise RuntimeError("this machine does not carry the load even without a fault: use fewer devices")

    def probe_scenario(self) -> runs.Scenario:
        others = [edge for edge in self.testbed.edges if edge not in self.edges]
        scenario = pairs(others, self.options.probes, PROBE_SECONDS, self.devices, "probes")
        server = next(iter(scenario["servers"]))
        scenario["groups"] |= {
            "watcher": {"server": server, "user": f"u{self.connections - 2}", "session": "persistent", "subscribe": {"topic": "wills/#"}},
            "cut": {"server": server, "user": f"u{self.connections - 1}", "will": "wills/cut", "storm": "0s"}}
        return scenario

    def start(self, name: str, scenario: runs.Scenario, *flags: str) -> runs.Run:
        return self.testbed.start_run(self.testbed.cluster.directory / name, scenario, *flags, launcher=WITH_US)

    def total(self, count: str) -> int:
        for run in self.testbed.runs:
            run.latest()
        return sum(run.counts[count] for run in self.testbed.runs)

    def connected(self) -> int:
        return sum(run.latest()["connected"] for run in self.testbed.runs)

    def sleep(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            if any(run.has_ended() for run in self.testbed.runs):
                raise RuntimeError("the load tool has ended early")
            self.testbed.watch(f"{number(self.connected())} connected, {number(self.total('sent'))} messages sent, {number(self.total('delivered'))} delivered")
            time.sleep(max(0, min(2 * runs.POLL_SECONDS, end - time.monotonic())))

    def closes(self) -> Counter[tuple[int, str]]:
        """What each living edge has counted, by protocol and cause."""
        return Counter({(edge.number, " ".join(re.findall('"([^"]*)"', series))): round(count)
                        for edge in self.testbed.edges for series, count in edge.series(CLOSES).items()})

    def is_calm(self) -> bool:
        waiting = self.total("sent") - self.total("refused") - min(self.total("acknowledged"), self.total("delivered"))
        return (self.connected() == self.connections and waiting <= UNDER_WAY_SECONDS * self.rate + 4
                and all(runs.longest_wait(run.last) < CALM_SECONDS for run in self.testbed.runs))

    def see(self, until: float = 0) -> Seen:
        """Watches the load after a fault until it is calm, and at least until that time. Gives all that has happened since the last call."""
        calm_after = None
        while (seconds := time.monotonic() - self.fault_ended) < WATCH_SECONDS or (calm_after is None and seconds < RECOVER_SECONDS):
            calm_after = (calm_after or seconds) if self.is_calm() else None
            self.sleep(runs.POLL_SECONDS)
        self.sleep(until - time.monotonic())
        # So that few devices, too, have sent something, and the probes have reported since the last call.
        while (any(now["delivered"] == then["delivered"] for now, then in zip(self.counts(), self.marked))
               and time.monotonic() < self.fault_ended + RECOVER_SECONDS):
            self.sleep(runs.POLL_SECONDS)
        (devices, probes), closed, closes = self.counts(), self.closes(), Counter[str]()
        for (_, cause), count in (closed - self.closed).items():
            closes[cause] += count
        seen = Seen(devices - self.marked[0], probes - self.marked[1], dict(closes), self.probes.longest_wait, calm_after)
        self.marked, self.closed = (devices, probes), closed
        return seen

    def counts(self) -> tuple[Counter[str], Counter[str]]:
        """Those of the devices and of the probes until now."""
        for run in self.testbed.runs:
            run.latest()
        return sum((part.counts for part in self.parts), Counter[str]()), self.probes.counts.copy()

    def begin(self, fault: str) -> None:
        """Waits until the victim has its share of the leaderships again. Waits count from then on."""
        self.testbed.wait("the placement of shards", lambda: self.testbed.is_placed() and self.core.metric(HELD) > 0)
        self.testbed.say(f"{fault}; core {self.core.number} has {self.core.metric(HELD):.0f} leaderships")
        self.probes.latest()
        self.probes.longest_wait = 0

    def watch_without_fault(self, seconds: float) -> tuple[Seen, float]:
        """Gives what has happened in that time, and the share of it in which this host was idle."""
        before = host.processor_seconds()
        seen = self.see(until=time.monotonic() + seconds)
        return seen, host.idle_share(before, host.processor_seconds())

    def pause(self, nodes: Sequence[Node], seconds: float) -> None:
        try:
            for node in nodes:
                os.kill(node.pid, signal.SIGSTOP)
            time.sleep(seconds)
        finally:
            for node in nodes:
                os.kill(node.pid, signal.SIGCONT)
        self.fault_ended = time.monotonic()

    def leaderships_gained(self) -> int:
        gained = round(sum(core.metric(GAINED) for core in self.testbed.cores))
        if gained == 0:
            raise RuntimeError(f"no core has the metric {GAINED}")
        return gained

    def limit_cores(self, seconds: float) -> tuple[float, float, str]:
        """Gives the processors that the cores used before and under the limit, and how they were limited."""
        testbed, first = self.testbed, self.testbed.usage()
        self.sleep(max(1, seconds / 6))
        second = testbed.usage()
        before = second.per_second_since(first).core_seconds
        shares = {core.pid: LIMITED_TO * used for core, used in zip(testbed.cores, before)}
        means = throttle.limit(shares, seconds, self.sleep, tries_cgroups=not self.options.signals)
        self.fault_ended = time.monotonic()
        return sum(before), sum(testbed.usage().per_second_since(second).core_seconds), means

    def kill(self, nodes: Sequence[Node]) -> int:
        """Gives the number of connections that these nodes held. Nodes with connections are silent for some time before those are reset."""
        testbed = self.testbed
        sockets = round(sum(node.metric(BOUND) for node in nodes if node in testbed.edges))
        testbed.cores, testbed.edges = ([node for node in role if node not in nodes] for role in (testbed.cores, testbed.edges))
        disconnects, self.fault_ended = self.total("disconnects"), time.monotonic()
        try:
            for node in nodes:
                os.kill(node.pid, signal.SIGSTOP)
            self.sleep(self.options.silent_seconds if sockets else 0)
        finally:
            for node in nodes:
                os.kill(node.pid, signal.SIGKILL)
        for node in nodes:
            node.kill()
        if sockets:
            testbed.wait("the devices to lose their connections", lambda: self.total("disconnects") > disconnects)
        return sockets

    def restart_core(self) -> None:
        self.core.start(WITH_US)
        self.testbed.cores.append(self.core)
        self.testbed.wait("the core's return", lambda: bool(self.core.ask("cluster", "status", "--json")))

    def wills_are_due(self) -> float:
        """When a will would have come that the last fault has caused."""
        return float(self.fault_ended + self.options.grace + VERDICT_SECONDS)

    def finish(self) -> list[dict[str, Any]]:
        """Ends the load, and gives the results of its processes."""
        for run in self.testbed.runs:
            run.process.send_signal(signal.SIGINT)
        while not all([run.has_ended() for run in self.testbed.runs]):
            self.testbed.watch("the last messages arrive")
            time.sleep(runs.POLL_SECONDS)
        return [json.loads(run.result.read_text()) for run in self.testbed.runs]
