"""What a run of million.py found, as data and as tables."""

from dataclasses import dataclass, field
from typing import Any

from command import number
from host import GIB
from testbed import Memory, Phase

Table = list[list[str]]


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
    counts: dict[str, int] = field(default_factory=dict)

    def passed(self) -> bool:
        return not (self.stopped or self.counts["missing"] or self.counts["misplaced"]) and self.counts["connected"] == self.sessions

    def verdict(self) -> str:
        if self.stopped:
            return f"Stopped early: {self.stopped}"
        if self.passed():
            return "Passed: all sessions are connected, and every acknowledged message arrived once and in order."
        return "Failed: sessions or messages were lost, duplicated or reordered."

    def setup(self) -> str:
        return f"One core node and {self.edges} edges, {'TLS 1.3' if self.tls else 'without TLS'}, on {self.machine}."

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

    def measurements(self) -> dict[str, Any]:
        """`Sessions` of loadtest/src/plan/measurements.rs."""
        return {
            "source": f"make million, {number(self.sessions)} sessions on {self.machine}",
            "core_bytes": max(0, round(self.session_bytes(self.steps[-1], "cores"))),
            "socket_bytes": max(0, round(self.session_bytes(self.steps[-1], "kernel") / 2)),
            "disk_bytes": round(self.disk_bytes / self.sessions),
        }
