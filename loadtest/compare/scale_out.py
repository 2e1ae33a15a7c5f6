#!/usr/bin/env python3
"""Scale-out: one cluster grows from 3 to 6, 9 and 12 cores behind two edges. How evenly do the cores share the load, and what would they carry?

It is founded with three shards for each core, which `heronry cluster split` doubles when there would be fewer. New cores get their
share by `rebalance = always`. XMPP sessions with TLS stay connected throughout.

All nodes share this machine, so the figure that tells is the CPU time of the busiest core per operation, not the rate. An operation
is cheaper the more share its commit, so the same load would favour few cores, and a saturated machine many. The first table therefore
gives each core the same load at every size, as in a cluster that grows with its fleet, and one that leaves the machine room: MQTT pairs
with QoS 1 and `keep = 0`. What a size carries is in proportion to the messages for each CPU second of its busiest core. That includes
the CPU of an idle core, which weighs more at this load than at a full one; the next column leaves it out.

The second table has logins, messages and stored publishes over XMPP, as fast as they are answered.

With one or two cores a shard has one replica, and with more it has three. Each size is a single run, so rows also differ by the
machine's drift. Edges have one thread, time-outs are longer than as shipped, and no load is shed (SETTINGS in testbed.py).
The runs with three cores and more give `heronry-loadtest plan` its costs of operations.
"""

import argparse
import math
import os
import time
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from statistics import mean
from typing import Any

import command
import host
import runs
from bench_tables import Target
from command import number
from servers import keep_nothing
from testbed import Command, Phase, Testbed

EDGES, REPLICAS = 2, 3
SHARDS_PER_CORE_MIN = 3
PUBSUB_NODES_PER_EDGE = 300
BUSIEST_MAX = 1.2
# By the numbers of cores: how many times as much the second is to carry.
CARRIED_MIN = {(3, 12): 3.4}
# Beyond this part of the machine, nodes wait for each other's processors and so make larger batches.
SATURATED = 0.85


@dataclass
class Paced:
    """The same load for each core. CPU is in processors, for each core."""

    rate: float
    busy: list[float]
    idle: list[float]
    machine_busy: float
    p50_ms: float
    p99_ms: float

    def busiest_us(self, with_idle: bool = True) -> float:
        return max(max(busy - (0 if with_idle else idle), 1e-9) for busy, idle in zip(self.busy, self.idle)) * 1e6 / self.rate


@dataclass
class Costs:
    shards: int
    phases: list[Phase]
    paced: Paced


class Sizes:
    """Measures one cluster at each size that it grows to."""

    def __init__(self, options: argparse.Namespace, testbed: Testbed, sizes: list[int]) -> None:
        self.options, self.testbed, self.per_edge, self.connected = options, testbed, options.sessions // EDGES, 0
        # Each later size logs in a fifth more. The accounts of MQTT follow those of XMPP.
        room = self.per_edge + (len(sizes) - 1) * math.ceil(self.per_edge / 5)
        self.first_mqtt = EDGES * room
        testbed.start_nodes(self.first_mqtt + max(options.sessions, 2 * options.pairs * max(options.cores)))
        testbed.start_crowds(room, tls=True)
        keep_nothing(testbed.cluster.binary, testbed.cluster.directory, testbed.cores[0].flags, "pairs/#")
        self.edge_session_bytes = 0.0
        self.mqtt: dict[str, Any] = {}

    def measure(self) -> Costs:
        phases = self.saturated()
        if len(self.testbed.cores) == REPLICAS:
            self.mqtt = self.mqtt_logins()
        return Costs(self.testbed.shards, phases, self.paced())

    def run(self, name: str, order: Command) -> Phase:
        return self.testbed.run(name, [(generator, order) for generator in self.testbed.generators], EDGES)

    def edge_bytes(self) -> int:
        # Buffers of the handshakes are given back first.
        time.sleep(min(1, self.options.seconds / 4))
        return self.testbed.memory().edges

    def saturated(self) -> list[Phase]:
        if self.connected:
            self.connected += math.ceil(self.per_edge / 5)
            login = self.run("login", {"log_in": self.connected})
        else:
            self.run("warm-up", {"log_in": self.per_edge // 5})
            self.connected, before = self.per_edge, self.edge_bytes()
            login = self.run("login", {"log_in": self.connected})
            self.edge_session_bytes = login.each(max(0, self.edge_bytes() - before))
        message = self.run("message", {"send": 2 * self.per_edge})
        self.run("pubsub nodes", {"subscribe": PUBSUB_NODES_PER_EDGE})
        return [login, message, self.run("publish", {"publish": self.per_edge})]

    def mqtt_logins(self) -> dict[str, Any]:
        """`Mqtt` of loadtest/src/plan/measurements.rs."""
        testbed, count = self.testbed, self.options.sessions
        scenario = {"warmup": "0s", "duration": "10ms", "servers": {"edges": runs.server(testbed.edges, tls=True)},
                    "groups": {"idle": {"count": count, "first": self.first_mqtt, "session": "persistent"}}}
        memory, before = self.edge_bytes(), testbed.usage()
        run = testbed.start_run(testbed.cluster.directory / "logins", scenario)
        run.wait("hold", lambda: testbed.watch("MQTT logins"))
        found = {"login": testbed.usage().less(before).cost(count), "edge_session_bytes": round(max(0, self.edge_bytes() - memory) / count)}
        run.release()
        run.outcome()
        return found

    def paced(self) -> Paced:
        options, testbed, cores = self.options, self.testbed, len(self.testbed.cores)
        # Each publisher's first message, which costs more, is in the warm-up.
        scenario = runs.pairs(testbed.edges, options.pairs * cores, options.rate * cores, options.pairs / options.rate, options.seconds, self.first_mqtt)
        # A subscriber has the same account at every size, so that no session of an earlier one collects its messages too.
        scenario["groups"]["subscribers"]["user"] = f"u{{n+{self.first_mqtt + options.pairs * max(options.cores)}}}"
        run = testbed.start_run(testbed.cluster.directory / "pairs", scenario, *runs.watching(core=testbed.cores, edge=testbed.edges))
        run.wait("hold", lambda: testbed.watch("MQTT pairs log in"))
        time.sleep(options.seconds / 6)
        idle = testbed.idle(options.seconds / 4)
        testbed.say(f"{number(options.rate * cores)} MQTT messages a second")
        run.release()
        outcome = run.outcome()
        shares, totals = {name: process["cpu_share"] for name, process in outcome["processes"].items()}, outcome["totals"]
        return Paced(totals["delivered_per_second"], [shares[f"core-{core.number}"] for core in testbed.cores], idle.core_seconds,
                     sum(shares.values()) + outcome["generator"]["cpu_share"], totals["delivery"]["p50_us"] / 1000, totals["delivery"]["p99_us"] / 1000)


def shards_for(cores: int, shards: int) -> int:
    """After as many doublings as so many cores need."""
    return shards if shards >= SHARDS_PER_CORE_MIN * cores else shards_for(cores, 2 * shards)


def paced_table(found: dict[int, Costs]) -> str:
    first, base = next((cores, costs.paced) for cores, costs in found.items())
    rows = [["cores", "shards", "messages a second", "CPU of the busiest core for one, µs", "busiest over mean", f"carries, times {first} cores",
             "… without idle CPU", "p50 / p99, ms", "processors in use"]]
    for cores, costs in found.items():
        paced, bound = costs.paced, CARRIED_MIN.get((first, cores))
        uneven, carried = max(paced.busy) / mean(paced.busy), base.busiest_us() / paced.busiest_us()
        rows.append([str(cores), str(costs.shards), number(paced.rate), number(paced.busiest_us()), f"{uneven:.2f} ({Target(BUSIEST_MAX).judge(uneven, {})})",
                     f"{carried:.2f}" + (f" ({Target(bound, at_least=True).judge(carried, {})})" if bound else ""),
                     f"{base.busiest_us(False) / paced.busiest_us(False):.2f}", f"{number(paced.p50_ms)} / {number(paced.p99_ms)}",
                     f"{paced.machine_busy:.2f}" + ": **saturated**, lower --rate" * (paced.machine_busy > SATURATED * len(os.sched_getaffinity(0)))])
    return command.markdown(rows)


def saturated_table(found: dict[int, Costs]) -> str:
    def each(phase: Phase, seconds: Iterable[float]) -> str:
        return number(phase.each(sum(seconds) * 1e6))

    def carried(phase: Phase) -> float:
        return phase.operations / max(phase.core_seconds)

    rows = [["operation", "cores", "CPU of the edges, µs", "CPU of the cores, µs", "busiest over mean", "per CPU second of the busiest core",
             f"times {min(found)} cores"]]
    for phases in zip(*(costs.phases for costs in found.values())):
        rows += [[phase.name, str(len(phase.core_seconds)), each(phase, phase.edge_seconds.values()), each(phase, phase.core_seconds),
                  f"{max(phase.core_seconds) / mean(phase.core_seconds):.2f}", number(carried(phase)), f"{carried(phase) / carried(phases[0]):.2f}"]
                 for phase in phases]
    return command.markdown(rows)


def operations(costs: Costs, edge_session_bytes: float) -> dict[str, Any]:
    """`Operations` of loadtest/src/plan/measurements.rs."""
    return {"edge_session_bytes": round(edge_session_bytes)} | {phase.name: {
        "edge_us": round(phase.edge_us, 1), "core_us": round(phase.core_us, 1),
        "network_bytes": round(phase.each(phase.network_bytes)), "written_bytes": round(phase.each(phase.written_bytes)),
    } for phase in costs.phases}


def measure(options: argparse.Namespace, sizes: list[int], found: dict[int, Costs], measured: dict[str, dict[str, Any]]) -> None:
    """Founds a cluster of the first size and grows it. `measured` gets parts of the input of `heronry-loadtest plan`."""
    shards = shards_for(sizes[0], SHARDS_PER_CORE_MIN * min(options.cores))
    with Testbed(options.bin, sizes[0], EDGES, host.MemoryGuard(math.inf), options.out / "logs", shards, options.settings) as testbed:
        cluster = Sizes(options, testbed, sizes)
        for cores in sizes:
            if cores > len(testbed.cores):
                testbed.grow(cores, shards_for(cores, testbed.shards))
            found[cores] = cluster.measure()
            if cores == REPLICAS:
                measured |= {"operations": operations(found[cores], cluster.edge_session_bytes), "mqtt": cluster.mqtt}


def main(options: argparse.Namespace) -> bool:
    host.raise_open_files()
    sizes, setup = sorted(set(options.cores)), f"{number(options.sessions)} sessions with TLS on {command.this_machine()}"
    found: dict[int, Costs] = {}
    measured: dict[str, dict[str, Any]] = {}
    try:
        for stages in [[cores] for cores in sizes] if options.found else [sizes]:
            measure(options, stages, found, measured)
    finally:
        # The sizes before one that has failed are still worth their tables and their measurements.
        if found:
            text = f"{paced_table(found)}\n\n{saturated_table(found)}\n\n{setup}."
            print(text)
            command.write_report(options.out / "scale-out.md", text)
            command.write_json(options.out / "scale-out.json", {cores: asdict(costs) for cores, costs in found.items()})
        for part, values in measured.items():
            command.write_measurements(options, part, {"source": f"make scale-out, {REPLICAS} cores, {setup}", **values})
        if REPLICAS in found and max(found) > REPLICAS:
            # The model adds the CPU of idle links by itself.
            curve = [[cores, max(0.1, round(cores * found[cores].paced.busiest_us(with_idle=False), 1))] for cores in found if cores >= REPLICAS]
            command.write_measurements(options, "scaling", {"source": f"make scale-out on {command.this_machine()}", "core_us": curve})
    return True


if __name__ == "__main__":
    flags = command.parser(__doc__)
    flags.add_argument("--cores", type=command.at_least(1), nargs="+", default=[3, 6, 9, 12], help="numbers of core nodes (3 6 9 12)")
    flags.add_argument("--sessions", type=command.at_least(2 * EDGES), default=10_000, help="at both edges together (%(default)s)")
    flags.add_argument("--pairs", type=command.at_least(1), default=300, help="MQTT pairs for each core (%(default)s)")
    flags.add_argument("--rate", type=command.above_zero, default=50, help="their messages a second, for each core (%(default)s)")
    flags.add_argument("--seconds", type=command.above_zero, default=12, help="for which those are measured (%(default)s)")
    flags.add_argument("--found", action="store_true", help="found a cluster of each size, instead of growing one")
    command.add_settings(flags)
    command.run(main, flags)
