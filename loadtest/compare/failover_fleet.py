"""Three cores behind edges with idle devices, and the longest wait of a few busy ones while something happens to a core."""

import math
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

import command
import host
import runs
from cluster import HURRY, START_SECONDS, Cluster, Node, until
from servers import keep_nothing

CORES = 3
# An edge has other files open than its devices' sockets.
PER_EDGE = 18_000
# The pairs of each protocol that talk meanwhile, their messages a second, and the seconds before an event and after its end.
PROBES, PROBE_RATE, BEFORE, AFTER_KILL, AFTER_PLANNED = 100, 200, 2, 8, 40
# The seconds that an event may take. The copies for a split or a new core grow with the devices.
EVENT_SECONDS = 1800
# Edges whose devices log in at the same time.
LOGINS_AT_ONCE = 2


def idle_group(count: int, first: int, protocol: str) -> runs.Scenario:
    """XMPP devices have resumption and presence instead of a subscription."""
    group = {"server": protocol, "count": count, "first": first, "session": "persistent", "keep_alive": "1h"}
    return group | ({"subscribe": {"topic": "c/u{n}/#"}} if protocol == "mqtt" else {})


@dataclass
class Fleet:
    cluster: Cluster
    launcher: list[Path]
    devices: int
    protocols: tuple[str, ...]
    parts: list[runs.Run]
    # The cost of a first login.
    login: dict[str, float]

    def first_leader(self) -> Node:
        """The leader of the first shard, which has more duties than the others."""
        return self.cluster.nodes[self.cluster.leaders()[0].get(0) or 1]

    def probes(self, seconds: float) -> runs.Scenario:
        edges, first = self.cluster.of(self.cluster.edges), self.devices + 2 * PROBES
        scenario = runs.pairs(edges, PROBES, PROBE_RATE, 1, seconds, first=self.devices)
        if "xmpp" in self.protocols:
            scenario["groups"] = {name: group | {"server": "edges"} for name, group in scenario["groups"].items()}
            scenario["servers"]["xmpp"] = runs.server(edges, "xmpp")
            pair = {"server": "xmpp", "count": PROBES, "session": "persistent"}
            scenario["groups"] |= {"senders": pair | {"user": f"u{{n+{first}}}", "publish": {"to": "receivers", "rate": float(PROBE_RATE)}},
                                   "receivers": pair | {"user": f"u{{n+{first + PROBES}}}"}}
        return scenario

    def wait_during(self, event: Callable[[], object], seconds: float) -> float:
        """The longest that a message has waited until so long after the event, in seconds. Raises an error if one is lost or any socket closes."""
        with runs.Run(self.launcher, self.cluster.directory / "probes", self.probes(EVENT_SECONDS)) as run:
            run.wait("hold")
            run.release()
            run.wait("measure")
            time.sleep(BEFORE)
            event()
            time.sleep(seconds)
            if run.has_reached("drain"):
                raise RuntimeError(f"the event has outlasted the measurement of {EVENT_SECONDS} s")
            # That ends the measured phase.
            run.process.terminate()
            wait = float(run.outcome()["totals"]["delivery"]["max_us"] / 1e6)
        if missing := self.devices - sum(part.latest()["connected"] for part in self.parts) + sum(part.counts["disconnects"] for part in self.parts):
            raise RuntimeError(f"{command.number(missing)} idle devices have lost their sockets")
        return wait


@contextmanager
def fleet(program: Path, load_tool: Path, devices: int, protocols: tuple[str, ...], settings: dict[str, str]) -> Iterator[Fleet]:
    """The devices are spread evenly over the protocols."""
    count, each = math.ceil(devices / PER_EDGE), devices // len(protocols)
    with Cluster(program, edges=range(CORES + 1, CORES + count + 1), settings=settings, mqtt=True) as cluster, ExitStack() as running:
        running.callback(cluster.kill)
        cluster.start()
        host.check_limits(devices)
        cluster.create_accounts(devices + 4 * PROBES, command.PASSWORD)
        cores, edges = cluster.of(cluster.cores), cluster.of(cluster.edges)
        keep_nothing(program, cluster.directory, cores[0].flags)
        for setting in HURRY:
            cores[0].tell("cluster", "set", setting)
        before, parts = runs.Usage.now(cores, edges), list[runs.Run]()
        for number, edge in enumerate(edges):
            scenario = {"name": "devices", "servers": {it: runs.server([edge], it) for it in protocols},
                        "groups": {it: idle_group(each, place * each, it) for place, it in enumerate(protocols)}}
            parts.append(running.enter_context(runs.Run([load_tool], cluster.directory / f"devices-{number}", scenario, f"--part={number}/{count}")))
            parts[-min(len(parts), LOGINS_AT_ONCE)].wait("hold")
        parts[-1].wait("hold")
        yield Fleet(cluster, [load_tool], each * len(protocols), protocols, parts, runs.Usage.now(cores, edges).less(before).cost(devices))


def kill(fleet: Fleet) -> float:
    return fleet.wait_during(fleet.first_leader().kill, AFTER_KILL)


def hand_over(fleet: Fleet) -> float:
    """A core is stopped in order and started again, so that its shards move twice."""
    core = fleet.first_leader()

    def restart() -> None:
        core.stop()
        core.start()
        until(START_SECONDS, lambda: core.ask("status", "--json"))
        fleet.cluster.is_placed()
    return fleet.wait_during(restart, AFTER_PLANNED)


def drain(fleet: Fleet) -> float:
    """A fourth core joins, gets its share, and is drained."""
    cluster, core = fleet.cluster, fleet.cluster.add_core()
    core.start()
    until(START_SECONDS, lambda: core.ask("status", "--json"))
    cluster.nodes[1].tell("cluster", "rebalance")
    cluster.is_placed()
    wait = fleet.wait_during(lambda: core.tell("cluster", "drain", "--self", "--wait"), AFTER_PLANNED)
    cluster.cores.remove(core.number)
    cluster.nodes.pop(core.number).kill()
    return wait


def split(fleet: Fleet) -> float:
    fleet.cluster.shards *= 2
    return fleet.wait_during(lambda: fleet.cluster.nodes[1].tell("cluster", "split", "--shards", str(fleet.cluster.shards)), AFTER_PLANNED)
