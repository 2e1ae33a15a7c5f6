"""A cluster on this machine with its generators (`heronry-loadtest crowd` for each edge, or `run`), and what their work costs each process."""

import json
import os
import select
import shutil
import subprocess
import time
from collections import Counter, deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import host
import runs
from cluster import SHARDS, Cluster, Node, say
from command import PASSWORD, number

# Many nodes share few processors here: a node that waits for its turn is not taken for dead.
LONG_TIMEOUTS = {
    "limits.link.keep_alive_interval": "60s", "limits.link.keep_alive_timeout": "120s",
    "limits.link.handshake_timeout": "30s", "limits.link.clock_skew_max": "30s", "limits.group.stall_after": "30s",
    "limits.shard.attach_timeout": "20s", "limits.edge.orphan_timeout": "5m", "limits.shard.forward_timeout": "2m",
    # A slow machine reports a long time instead of sessions that have expired.
    "limits.shard.resume_timeout_max": "45m",
}
SHARED_MACHINE = {
    "edge.threads": 1,
    # The generators saturate the machine on purpose, and wait for each answer: nothing is to be shed.
    "limits.shard.commit_delay_target": "0s", "limits.group.in_flight_bytes_max": "16MiB", "limits.storage.queue_bytes_max": "256MiB",
}
SETTINGS = SHARED_MACHINE | LONG_TIMEOUTS
# Each process ends with this one, even at SIGKILL.
WITH_US = ["setpriv", "--pdeathsig", "KILL"]
# With SCHED_BATCH a thread that wakes does not preempt the one that woke it, so the processes hand each other larger batches.
LAUNCHER = ["chrt", "--batch", "0", *WITH_US]
# A core that waits a second for a processor loses its leases, which would not happen on a machine of its own.
NICENESS, NICENESS_MAX = 5, 15
# Those for flushes and for compactions.
BACKGROUND_THREADS = "rocksdb:"
BEHIND_CORES = [*LAUNCHER, "nice", "-n", str(NICENESS)]
START_SECONDS, PROGRESS_SECONDS, POLL_SECONDS = 300, 10, 0.25
EDGES_STARTED_AT_ONCE = 4
# Nodes are the hosts of one /24 network.
NODES_MAX = 250

# See `Command` in loadtest/src/crowd/mod.rs.
Command = str | dict[str, int]


@dataclass
class Phase:
    """Operations of one kind. An edge's CPU time counts while its generator is at work, a core's all the time."""

    name: str
    operations: int = 0
    seconds: float = 0
    edge_seconds: dict[int, float] = field(default_factory=dict)
    core_seconds: list[float] = field(default_factory=list)
    network_bytes: int = 0
    written_bytes: int = 0
    p50_ms: float = 0
    p99_ms: float = 0

    def each(self, total: float) -> float:
        return total / max(self.operations, 1)

    @property
    def edge_us(self) -> float:
        return self.each(sum(self.edge_seconds.values()) * 1e6)

    @property
    def core_us(self) -> float:
        return self.each(sum(self.core_seconds) * 1e6)

    @property
    def cpu_us(self) -> float:
        return self.edge_us + self.core_us


@dataclass
class Memory:
    """Bytes. The kernel's are for both ends of each connection."""

    edges: int
    cores: int
    generators: int
    kernel: int


def pid(node: Any) -> int:
    return int(node.process.pid)


def percentile_ms(microseconds: Counter[int], share: float) -> float:
    left = microseconds.total() * share
    for value, count in sorted(microseconds.items()):
        left -= count
        if left <= 0:
            return value / 1000
    return 0


class Generator:
    def __init__(self, edge: Node, command: list[str]) -> None:
        self.edge = edge
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        assert self.process.stdin and self.process.stdout
        self.commands, self.answers = self.process.stdin, self.process.stdout
        self.last_answer: dict[str, Any] = {}

    def fileno(self) -> int:
        return self.answers.fileno()

    def send(self, command: Command) -> None:
        print(json.dumps(command), file=self.commands, flush=True)

    def receive(self) -> dict[str, Any]:
        line = self.answers.readline()
        if not line:
            raise RuntimeError(f"the generator of node {self.edge.number} has ended")
        self.last_answer = dict(json.loads(line))
        return self.last_answer


class Testbed:
    """A context manager: at its end no process and no data are left. After an error the nodes' logs are kept in `logs`."""

    def __init__(self, programs: Path, cores: int, edges: int, guard: host.MemoryGuard, logs: Path, shards: int = SHARDS,
                 settings: Sequence[tuple[str, str]] = (), is_patient: bool = True) -> None:
        if cores + edges > NODES_MAX:
            raise RuntimeError(f"{edges} edges are too many: use fewer sessions, or raise the limit of open files (ulimit -Hn)")
        self.programs, self.guard, self.logs = programs, guard, logs
        self.cluster = Cluster(programs / "heronry", range(1, cores + 1), range(cores + 1, cores + edges + 1), shards,
                               settings=(SETTINGS if is_patient else SHARED_MACHINE) | dict(settings), mqtt=True)
        self.generators: list[Generator] = []
        self.runs: list[runs.Run] = []
        self.shards = shards
        self.began = self.last_said = time.monotonic()

    def __enter__(self) -> "Testbed":
        self.cluster.__enter__()
        self.cores: list[Node] = [self.cluster.nodes[core] for core in self.cluster.cores]
        self.edges: list[Node] = [self.cluster.nodes[edge] for edge in self.cluster.edges]
        return self

    def __exit__(self, error: object, *_: object) -> None:
        # The data is thrown away, so nothing is shut down in order.
        processes = self.processes([*self.cores, *self.edges, *self.generators, *self.runs])
        for process in processes:
            process.kill()
        for process in processes:
            process.wait()
        if error:
            self.keep_logs()
        self.cluster.__exit__()

    def keep_logs(self) -> None:
        self.logs.mkdir(exist_ok=True)
        for log in self.cluster.directory.glob("*.log"):
            shutil.copy(log, self.logs)
        self.say(f"the logs of the nodes are in {self.logs}")

    @staticmethod
    def processes(owners: Sequence[Any]) -> list[Any]:
        return [owner.process for owner in owners if owner.process and owner.process.poll() is None]

    def start(self, accounts: int, per_edge: int, tls: bool) -> None:
        self.start_nodes(accounts)
        self.start_crowds(per_edge, tls)

    def start_nodes(self, accounts: int) -> None:
        self.say(f"starting {len(self.cores)} core and {len(self.edges)} edge nodes, with {number(accounts)} accounts")
        for core in self.cores:
            core.start(LAUNCHER)
        self.start_edges(self.edges[:1])
        host.check_limits(accounts)
        self.cluster.hurry()
        self.wait("the placement of shards", self.is_placed)
        if accounts:
            self.cluster.create_accounts(accounts, PASSWORD)
        for first in range(1, len(self.edges), EDGES_STARTED_AT_ONCE):
            self.start_edges(self.edges[first:first + EDGES_STARTED_AT_ONCE])

    def start_crowds(self, per_edge: int, tls: bool) -> None:
        for index, edge in enumerate(self.edges):
            server, *also = edge.listeners(tls)
            self.generators.append(Generator(edge, [
                *BEHIND_CORES, str(self.programs / "heronry-loadtest"), "crowd", "--server", server, "--also", ",".join(also),
                "--tls", "direct" if tls else "none", "--mechanism", "SCRAM-SHA-1", "--password-template", PASSWORD,
                "--first-user", str(index * per_edge)]))

    def start_run(self, stem: Path, scenario: runs.Scenario, *flags: str, launcher: Sequence[str] = tuple(BEHIND_CORES)) -> runs.Run:
        self.runs.append(runs.Run([*launcher, self.programs / "heronry-loadtest"], stem, scenario, *flags))
        return self.runs[-1]

    def grow(self, cores: int, shards: int) -> None:
        """Splits the shards and adds cores until there are so many. Those get their share by themselves."""
        self.say(f"growing to {cores} cores and {shards} shards")
        if shards > self.shards:
            self.cores[0].tell("cluster", "split", "--shards", str(shards))
            self.shards = shards
            self.wait("the split", self.is_placed)
        self.cores[0].tell("cluster", "set", "rebalance", "always")
        while len(self.cores) < cores:
            self.cores.append(self.cluster.add_core())
            self.cores[-1].start(LAUNCHER)
        self.wait("the new cores' share", self.is_placed)

    def favour_cores(self) -> None:
        """Lowers the priority of edges and generators by their number. A hundred that are busy at once would leave a core 5 % of a processor.
        The cores' flushes and compactions are not favoured: no device waits for them, and they would starve the edges."""
        niceness = os.getpriority(os.PRIO_PROCESS, 0) + min(NICENESS + len(self.edges) // 5, NICENESS_MAX)
        for owners, name in ([*self.edges, *self.runs], ""), (self.cores, BACKGROUND_THREADS):
            for thread in (it for process in self.processes(owners) for it in Path(f"/proc/{process.pid}/task").iterdir()):
                with suppress(ProcessLookupError, FileNotFoundError):
                    if (thread / "comm").read_text().startswith(name):
                        os.setpriority(os.PRIO_PROCESS, int(thread.name), niceness)

    def kill_core(self, core: Node) -> None:
        self.say(f"kill -9: core {core.number}")
        self.cores.remove(core)
        core.kill()

    def start_edges(self, edges: list[Node]) -> None:
        for edge in edges:
            edge.start(BEHIND_CORES)
        self.wait(f"node {edges[-1].number}", lambda: all(edge.serves() for edge in edges))

    def is_placed(self) -> bool:
        status = self.cores[0].ask("cluster", "status", "--json")
        if not status or any(status["to_do"].values()) or status["without_leader"]:
            return False
        # A second founder adds no replica, so it gets shards only when that is asked for.
        if sum(node["leaderships"] > 0 for node in status["nodes"]) < min(len(self.cores), self.shards):
            if len(self.cores) == len(self.cluster.founders):
                self.cores[0].ask("cluster", "rebalance")
            return False
        return bool(sum(node["leaderships"] for node in status["nodes"]) >= self.shards)

    def wait(self, what: str, holds: Callable[[], bool]) -> None:
        deadline = time.monotonic() + START_SECONDS
        while not holds():
            if time.monotonic() > deadline:
                raise RuntimeError(f"waited {START_SECONDS} s in vain for {what}")
            self.watch(f"waiting for {what}")
            time.sleep(POLL_SECONDS)

    def say(self, text: str) -> None:
        self.last_said = time.monotonic()
        minutes, seconds = divmod(int(self.last_said - self.began), 60)
        say(f"{minutes:2}:{seconds:02}  {self.guard.peak_bytes / host.GIB:4.1f} GiB  {text}")

    def watch(self, progress: str) -> None:
        """Raises an error when a node has ended or memory is running out, and shows progress now and then."""
        for node in self.cores + self.edges:
            if node.process and node.process.poll() is not None:
                log = (self.cluster.directory / f"node-{node.number}.log").read_text(errors="replace")
                raise RuntimeError(f"node {node.number} has ended with status {node.process.returncode}: {log[-300:].strip()}")
        memory = self.memory()
        self.guard.check(memory.edges + memory.cores + memory.generators)
        if time.monotonic() - self.last_said > PROGRESS_SECONDS:
            self.say(progress)

    def memory(self) -> Memory:
        def of(owners: Sequence[Any]) -> int:
            return sum(host.private_bytes(process.pid) for process in self.processes(owners))
        return Memory(of([edge for edge in self.edges if edge not in self.cores]), of(self.cores), of([*self.generators, *self.runs]), self.guard.kernel_bytes())

    def usage(self) -> runs.Usage:
        return runs.Usage.now(self.cores, self.edges)

    def idle(self, seconds: float) -> runs.Usage:
        """What the nodes use in each second without traffic."""
        before = self.usage()
        time.sleep(seconds)
        return self.usage().per_second_since(before)

    def total(self, count: str) -> int:
        """A count of the generators' last answers; see `Answer` in loadtest/src/crowd/mod.rs."""
        return sum(generator.last_answer.get(count, 0) for generator in self.generators)

    def run(self, name: str, commands: Sequence[tuple[Generator, Command]], at_once: int) -> Phase:
        """Has generators execute a command each, `at_once` of them at a time."""
        def written() -> int:
            return sum(host.written_bytes(pid(core)) for core in self.cores)
        phase, began, network, disk = Phase(name), time.monotonic(), host.loopback_bytes(), written()
        cores = [host.cpu_seconds(pid(core)) for core in self.cores]
        latencies = self.execute(phase, commands, at_once)
        phase.seconds = time.monotonic() - began
        phase.core_seconds = [host.cpu_seconds(pid(core)) - before for core, before in zip(self.cores, cores)]
        phase.network_bytes, phase.written_bytes = host.loopback_bytes() - network, written() - disk
        phase.p50_ms, phase.p99_ms = percentile_ms(latencies, 0.5), percentile_ms(latencies, 0.99)
        if phase.operations:
            self.say(f"{name}: {number(phase.operations)} in {number(phase.seconds)} s, {number(phase.cpu_us)} µs of CPU each")
        return phase

    def execute(self, phase: Phase, commands: Sequence[tuple[Generator, Command]], at_once: int) -> Counter[int]:
        waiting, latencies = deque(commands), Counter[int]()
        running: dict[Generator, float] = {}
        while waiting or running:
            while waiting and len(running) < at_once:
                generator, command = waiting.popleft()
                running[generator] = host.cpu_seconds(pid(generator.edge))
                generator.send(command)
            done = f"{len(phase.edge_seconds)} of {len(commands)} edges done"
            self.watch(f"{phase.name}: {done}, {number(self.total('connected'))} sessions connected")
            for generator in select.select(list(running), [], [], 2 * POLL_SECONDS)[0]:
                answer = generator.receive()
                if answer["error"]:
                    raise RuntimeError(f"{phase.name}: {answer['error']}")
                phase.edge_seconds[generator.edge.number] = host.cpu_seconds(pid(generator.edge)) - running.pop(generator)
                phase.operations += answer["operations"]
                latencies.update(dict(answer["latencies"]))
        return latencies
