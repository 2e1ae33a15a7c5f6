"""The run of million.py --cut: costs by the number of XMPP sessions, of which half are then cut and resumed."""

import argparse
import math
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

import command
import host
from command import Table, number
from host import GIB
from testbed import Command, Generator, Memory, Phase, Testbed

FIRST_STEP = 1000
# At each step so many edges are sampled, with so many messages in all, and half as many publishes.
SAMPLED_EDGES, SAMPLED_MESSAGES = 4, 20_000
PUBSUB_NODES_PER_EDGE = 500
COUNTS = ("connected", "acknowledged", "missing", "misplaced", "retries")


@dataclass
class Step:
    """Costs at one number of sessions. `login` has the logins since the step before."""

    sessions: int
    memory: Memory
    idle_cpu: float
    login: Phase
    message: Phase
    publish: Phase


@dataclass
class Result:
    sessions: int
    edges: int
    tls: bool
    machine: str
    cores: int = 1
    # Why the run did not come to its end.
    stopped: str | None = None
    seconds: float = 0
    peak_bytes: int = 0
    disk_bytes: int = 0
    # With all nodes started, before the first session.
    empty_memory: Memory = field(default_factory=lambda: Memory(0, 0, 0, 0))
    empty_idle_cpu: float = 0
    steps: list[Step] = field(default_factory=list)
    phases: list[Phase] = field(default_factory=list)
    # Acknowledged messages that had not arrived when the first session was resumed.
    waiting: int = 0
    resumed: int = 0
    resumed_seconds: float = 0
    counts: dict[str, int] = field(default_factory=lambda: dict.fromkeys(COUNTS, 0))

    def passed(self) -> bool:
        return not (self.stopped or self.counts["missing"] or self.counts["misplaced"]) and self.counts["connected"] == self.sessions

    def verdict(self) -> str:
        if self.stopped:
            return f"Stopped early: {self.stopped}"
        if self.passed():
            return "Passed: all sessions are connected, and every acknowledged message arrived once and in order."
        return "Failed: sessions or messages were lost, duplicated or reordered."

    def setup(self) -> str:
        return f"{self.cores} core{'s' * (self.cores > 1)} and {self.edges} edges, {'TLS 1.3' if self.tls else 'without TLS'}, on {self.machine}."

    def session_bytes(self, step: Step, *parts: str) -> float:
        """How much these parts of the memory have grown since before the first session, for each session."""
        return float(sum(getattr(step.memory, part) - getattr(self.empty_memory, part) for part in parts)) / step.sessions

    def series(self) -> dict[str, list[float]]:
        """What should not grow with the number of sessions: a value for each step."""
        return {
            "CPU per login, µs": [step.login.cpu_us for step in self.steps],
            "CPU per persisted publish, µs": [step.publish.cpu_us for step in self.steps],
            "CPU per message, µs": [step.message.cpu_us for step in self.steps],
            "memory per session, KiB": [self.session_bytes(step, "edges", "cores") / 1024 for step in self.steps],
        }

    def tables(self) -> dict[str, Table]:
        tables = {"Summary": self.summary()}
        if self.steps:
            tables["Cost by number of sessions"] = self.flatness()
        if self.phases:
            tables["With all sessions"] = self.traffic()
        return tables

    def plots(self) -> list[dict[str, Any]]:
        lines = [{"name": name, "points": [[step.sessions, value] for step, value in zip(self.steps, values)]} for name, values in self.series().items()]
        return [{"title": "Flatness", "x": "sessions", "log_x": True, "log_y": True, "lines": lines}]

    def summary(self) -> Table:
        counts = {name: number(count) for name, count in self.counts.items()}
        return [
            ["", "measured"],
            ["sessions connected at the end", f"{counts['connected']} of {number(self.sessions)}"],
            ["whole run", f"{self.seconds / 60:.1f} min"],
            ["peak memory of nodes, generators and sockets", f"{self.peak_bytes / GIB:.1f} GiB"],
            ["sessions cut at once and resumed", f"{number(self.resumed)} in {number(self.resumed_seconds)} s"],
            ["acknowledged messages and items", counts["acknowledged"]],
            ["… that waited for a resumption", number(self.waiting)],
            ["… that did not arrive", counts["missing"]],
            ["… duplicated or reordered", counts["misplaced"]],
            ["logins that were retried", counts["retries"]],
        ]

    def flatness(self) -> Table:
        rows = {"sessions": [float(step.sessions) for step in self.steps]} | self.series() | {
            "… of that at the core": [self.session_bytes(step, "cores") / 1024 for step in self.steps],
            "kernel memory per socket, KiB": [self.session_bytes(step, "kernel") / 2048 for step in self.steps],
            "memory of all nodes, MiB": [(step.memory.edges + step.memory.cores) / 2**20 for step in self.steps],
            f"idle CPU of all nodes, ms a second ({number(self.empty_idle_cpu * 1000)} without sessions)":
                [step.idle_cpu * 1000 for step in self.steps],
        }
        return [[name, *map(number, values)] for name, values in rows.items()]

    def traffic(self) -> Table:
        return [["", "count", "seconds", "CPU each, edge + core, µs", "p50 / p99, ms"]] + [
            [phase.name, number(phase.operations), number(phase.seconds), f"{number(phase.edge_us)} + {number(phase.core_us)}",
             f"{number(phase.p50_ms)} / {number(phase.p99_ms)}"] for phase in self.phases]

    def measurements(self) -> dict[str, dict[str, Any]]:
        """`Sessions` of loadtest/src/plan/measurements.rs."""
        return {} if not self.passed() else {"sessions": {
            "source": f"make million, {number(self.sessions)} sessions on {self.machine}",
            "core_bytes": max(0, round(self.session_bytes(self.steps[-1], "cores"))),
            "socket_bytes": max(0, round(self.session_bytes(self.steps[-1], "kernel") / 2)),
            "disk_bytes": round(self.disk_bytes / self.sessions),
        }}


class Run:
    def __init__(self, options: argparse.Namespace, testbed: Testbed, result: Result) -> None:
        self.options, self.testbed, self.result = options, testbed, result
        # Sessions of each generator that has any.
        self.sessions: dict[Generator, int] = {}

    def everything(self) -> None:
        try:
            self.all_steps()
        finally:
            self.result.counts = {name: self.testbed.total(name) for name in COUNTS}

    def all_steps(self) -> None:
        testbed, result, total = self.testbed, self.result, self.options.sessions
        testbed.start(total, self.options.per_edge, self.options.tls)
        time.sleep(self.options.idle_seconds)
        result.empty_idle_cpu, result.empty_memory = testbed.idle(self.options.idle_seconds).cpu_seconds, testbed.memory()
        for sessions in [10**power for power in range(9) if FIRST_STEP <= 10**power < total] + [total]:
            result.steps.append(self.step(sessions))
        result.disk_bytes = host.directory_bytes(testbed.cluster.directory / "node-1")
        self.at_all_edges("messages, one in each pair", lambda pairs: {"send": pairs})
        self.at_all_edges("pubsub nodes created and subscribed to", lambda _: {"subscribe": PUBSUB_NODES_PER_EDGE})
        self.at_all_edges("persisted publishes", lambda pairs: {"publish": 2 * min(pairs, PUBSUB_NODES_PER_EDGE)})
        self.cut_and_resume()
        self.at_all_edges("messages to resumed sessions", lambda pairs: {"send": math.ceil(pairs / 20)})
        self.at_all_edges("counting", lambda _: "count")

    def step(self, sessions: int) -> Step:
        testbed, per_edge = self.testbed, self.options.per_edge
        wanted = {generator: min(per_edge, sessions - first) for generator, first in zip(testbed.generators, range(0, sessions, per_edge))}
        growing = [(generator, {"log_in": count}) for generator, count in wanted.items() if count != self.sessions.get(generator)]
        login = testbed.run(f"logins up to {command.number(sessions)}", growing, self.options.busy_edges)
        self.sessions = wanted
        time.sleep(self.options.idle_seconds / 2)
        idle_cpu, memory = testbed.idle(self.options.idle_seconds).cpu_seconds, testbed.memory()
        sampled = list(wanted)[::math.ceil(len(wanted) / SAMPLED_EDGES)]
        messages = min(SAMPLED_MESSAGES, self.options.sessions) // len(sampled)

        def sample(name: str, order: Command) -> Phase:
            return testbed.run(name, [(generator, order) for generator in sampled], at_once=1)

        message = sample("… messages", {"send": messages})
        sample("… pubsub nodes", {"subscribe": PUBSUB_NODES_PER_EDGE})
        return Step(sessions, memory, idle_cpu, login, message, sample("… publishes", {"publish": messages // 2}))

    def cut_and_resume(self) -> None:
        began = time.monotonic()
        self.at_all_edges("messages into dead connections, then the cut", lambda pairs: {"cut": math.ceil(pairs / 100)}, together=True)
        self.at_all_edges("messages to sessions without a connection", lambda pairs: {"send": math.ceil(pairs / 10)})
        self.result.waiting = self.testbed.total("missing")
        self.result.resumed = self.at_all_edges("resumptions", lambda _: "resume").operations
        self.result.resumed_seconds = time.monotonic() - began

    def at_all_edges(self, name: str, for_pairs: Callable[[int], Command], together: bool = False) -> Phase:
        commands = [(generator, for_pairs(sessions // 2)) for generator, sessions in self.sessions.items()]
        phase = self.testbed.run(name, commands, len(commands) if together else self.options.busy_edges)
        if phase.operations:
            self.result.phases.append(phase)
        return phase
