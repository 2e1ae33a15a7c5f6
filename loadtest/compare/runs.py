"""`heronry-loadtest run` against a cluster of cluster.py, and what the nodes use meanwhile. docs/operate/load-tests.md has the formats."""

import json
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import host
from cluster import MQTT_PORT, MQTT_TLS_PORT, Node
from command import PASSWORD

Scenario = dict[str, Any]
# The phases of a run in their order.
PHASES = ("ramp", "hold", "warmup", "measure", "drain", "done")
POLL_SECONDS = 0.1


def toml(table: dict[str, Any], path: str = "") -> Iterator[str]:
    """Lines with dotted keys. Strings, numbers and lists are the same in JSON."""
    for key, value in table.items():
        yield from toml(value, f"{path}{key}.") if isinstance(value, dict) else [f"{path}{key} = {json.dumps(value)}\n"]


def addresses(edges: Sequence[Node], protocol: str, tls: bool) -> list[str]:
    if protocol == "xmpp":
        return [address for edge in edges for address in edge.listeners(tls)]
    return [f"{edge.address}:{MQTT_TLS_PORT if tls else MQTT_PORT}" for edge in edges]


def server(edges: Sequence[Node], protocol: str = "mqtt", tls: bool = False) -> dict[str, Any]:
    """A server of a scenario, for the accounts that `Cluster.create_accounts` makes."""
    return {"protocol": protocol, "addresses": addresses(edges, protocol, tls), "domain": "localhost", "user": "u{n}", "password": PASSWORD,
            **({"tls": "direct", "verify": False} if tls else {}), **({"mechanism": "SCRAM-SHA-1"} if protocol == "xmpp" else {})}


def pairs(edges: Sequence[Node], count: int, rate: float, warm_up: float, seconds: float, first: int = 0) -> Scenario:
    """MQTT publishers with QoS 1, each with a topic and a subscriber whose session is persistent. The accounts begin at `first`."""
    return {
        "name": "pairs", "warmup": duration(warm_up), "duration": duration(seconds), "drain": "60s", "servers": {"edges": server(edges)},
        "groups": {
            "publishers": {"count": count, "user": f"u{{n+{first}}}", "publish": {"topic": "pairs/{n}", "rate": float(rate), "qos": 1, "size": 100}},
            "subscribers": {"count": count, "user": f"u{{n+{first + count}}}", "session": "persistent", "subscribe": {"topic": "pairs/{n}"}},
        },
        "thresholds": {"disconnects": 0, "delivered_per_second": "> 0"},
    }


def duration(seconds: float) -> str:
    return f"{round(seconds * 1000)}ms"


@dataclass(frozen=True)
class Usage:
    """What the nodes have used until a moment, or in each second between two."""

    seconds: float
    core_seconds: list[float]
    edge_seconds: float
    network_bytes: float
    written_bytes: float

    @staticmethod
    def now(cores: Sequence[Node], edges: Sequence[Node]) -> "Usage":
        return Usage(time.monotonic(), [host.cpu_seconds(core.pid) for core in cores],
                     sum(host.cpu_seconds(edge.pid) for edge in edges), host.loopback_bytes(),
                     sum(host.written_bytes(core.pid) for core in cores))

    def less(self, other: "Usage", divisor: float = 1) -> "Usage":
        def each(ours: float, theirs: float) -> float:
            return max(0, ours - theirs) / divisor
        return Usage(each(self.seconds, other.seconds), list(map(each, self.core_seconds, other.core_seconds)), each(self.edge_seconds, other.edge_seconds),
                     each(self.network_bytes, other.network_bytes), each(self.written_bytes, other.written_bytes))

    def per_second_since(self, before: "Usage") -> "Usage":
        return self.less(before, self.seconds - before.seconds)

    @property
    def cpu_seconds(self) -> float:
        return sum(self.core_seconds) + self.edge_seconds

    def cost(self, operations: float) -> dict[str, float]:
        """`Cost` of loadtest/src/plan/measurements.rs."""
        totals = {"edge_us": self.edge_seconds * 1e6, "core_us": sum(self.core_seconds) * 1e6,
                  "network_bytes": self.network_bytes, "written_bytes": self.written_bytes}
        return {name: round(total / operations, 1) for name, total in totals.items()}


class Run:
    """One process, which waits after its ramp until it is released. As a context manager it is killed at the end."""

    def __init__(self, launcher: Sequence[str | Path], stem: Path, scenario: Scenario, *flags: str) -> None:
        """`launcher` ends with the load tool. The names of all files of the run begin with `stem`."""
        self.result, self.progress, self.errors, file = (stem.with_suffix(suffix) for suffix in (".json", ".progress", ".log", ".toml"))
        file.write_text("".join(toml(scenario)))
        self.result.unlink(missing_ok=True)
        # The lines of progress that have been read: their bytes, the last one, and the sums of their counts.
        self.read_bytes = 0
        self.last: dict[str, Any] = {"phase": PHASES[0], "connected": 0}
        self.counts = Counter[str]()
        self.longest_wait = 0.0
        with self.progress.open("wb") as progress, self.errors.open("wb") as errors:
            self.process = subprocess.Popen([*launcher, "run", file, "--hold", "--progress", "json", "--json", self.result, *flags],
                                            stdin=subprocess.PIPE, stdout=progress, stderr=errors, bufsize=0)

    def __enter__(self) -> "Run":
        return self

    def __exit__(self, *error: Any) -> None:
        self.process.kill()
        self.process.__exit__(*error)

    def latest(self) -> dict[str, Any]:
        """The last line of progress. It also brings `counts` and `longest_wait` up to date."""
        with self.progress.open("rb") as progress:
            progress.seek(self.read_bytes)
            for line in progress.read().split(b"\n")[:-1]:
                self.read_bytes, self.last = self.read_bytes + len(line) + 1, json.loads(line)
                self.counts.update({name: count for name, count in self.last.items() if isinstance(count, int)})
                self.longest_wait = max(self.longest_wait, longest_wait(self.last))
        return self.last

    def has_ended(self) -> bool:
        """Raises an error if it has ended without a result."""
        if self.process.poll() is not None and (self.process.returncode not in (0, 1) or not self.result.exists()):
            raise RuntimeError(f"the load tool has ended with status {self.process.returncode}: {self.errors.read_text()[-500:].strip()}")
        return self.process.returncode is not None

    def has_reached(self, phase: str) -> bool:
        return self.has_ended() or PHASES.index(self.latest()["phase"]) >= PHASES.index(phase)

    def wait(self, phase: str, meanwhile: Callable[[], object] = lambda: None) -> None:
        """The tool's own patience bounds each phase."""
        while not self.has_reached(phase):
            meanwhile()
            time.sleep(POLL_SECONDS)

    def release(self) -> None:
        assert self.process.stdin
        self.process.stdin.write(b"\n")

    def outcome(self) -> dict[str, Any]:
        """Waits for the end. Raises an error if a threshold was missed."""
        self.process.wait()
        self.has_ended()
        outcome = dict(json.loads(self.result.read_text()))
        if not outcome["passed"]:
            raise RuntimeError(missed(outcome))
        return outcome


def longest_wait(progress: dict[str, Any]) -> float:
    """The seconds that the slowest acknowledgement or delivery in a line of progress has taken."""
    return float(max(progress[it]["max_us"] for it in ("acknowledgement", "delivery")) / 1e6)


def missed(outcome: dict[str, Any]) -> str:
    return "; ".join(f"{it['figure']} is {it['found']}, and should be {it['limit']}" for it in outcome["thresholds"] if not it["passed"])


def watching(**roles: Sequence[Node]) -> list[str]:
    """The flags by which a run watches these nodes, as `core-1` and so on."""
    return [f"--pid={role}-{node.number}={node.pid}" for role, nodes in roles.items() for node in nodes]


def cpu_us(outcome: dict[str, Any], role: str) -> list[float]:
    """Of each watched node with that role, for one delivery."""
    return [process["cpu_us_per_delivered"] for name, process in outcome["processes"].items() if name.startswith(role)]
