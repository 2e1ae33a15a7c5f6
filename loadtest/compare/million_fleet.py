"""The run of million.py as users would have it: MQTT and XMPP devices report into a stream while one of three cores is killed."""

import argparse
import csv
import json
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import astuple, dataclass, field
from pathlib import Path
from typing import Any, TypeVar

import host
import pipeline
import runs
from cluster import HURRY
from command import Table, number
from host import GIB
from servers import FLEET_RULES, keep_nothing
from testbed import Memory, Testbed

STREAM = "readings"
# The device and the number of a reading, in its stamp.
STAMP = re.compile(rb"#[\w-]+:(\d+):0:(\d+):\d+#")
# The cost of a record is measured between these parts of the reporting time. Then the core is killed.
STEADY_FROM, KILLED_AT = 0.1, 0.4
SAMPLE_SECONDS = 2
# For so long a stream that cannot be read is tried again.
READ_SECONDS = 600

Answer = TypeVar("Answer")


@dataclass
class Sample:
    """The state of the whole run at a moment. CPU is in processors, since the sample before."""

    seconds: float
    connected: int
    memory: Memory
    cpu: dict[str, float]


@dataclass
class Result:
    sessions: int
    tls_sessions: int
    cores: int
    edges: int
    interval: float
    machine: str
    # Why the run did not come to its end.
    stopped: str | None = None
    seconds: float = 0
    peak_bytes: int = 0
    # How long each step took.
    steps: dict[str, float] = field(default_factory=dict)
    samples: list[Sample] = field(default_factory=list)
    # Figures by their names, in the order in which they became known.
    figures: dict[str, str] = field(default_factory=dict)
    # What did not hold, as parts of a sentence.
    failures: list[str] = field(default_factory=list)
    # Parts of the input of `heronry-loadtest plan`.
    measured: dict[str, dict[str, Any]] = field(default_factory=dict)

    def passed(self) -> bool:
        return not (self.stopped or self.failures)

    def verdict(self) -> str:
        if self.stopped:
            return f"Stopped early: {self.stopped}"
        if self.failures:
            return f"Failed: {'; '.join(self.failures)}."
        if not self.sessions:
            return "All nodes have started."
        return "Passed: a core was killed, no socket closed, and each acknowledged reading is in the stream once and in order."

    def setup(self) -> str:
        devices = (f" Half of the devices speak MQTT and half XMPP, {number(self.tls_sessions)} with TLS 1.3; "
                   f"each reports every {number(self.interval)} s.")
        return f"{self.cores} cores and {self.edges} edges on {self.machine}.{devices if self.sessions else ''}"

    def tables(self) -> dict[str, Table]:
        whole = {"peak memory of nodes, generators and sockets": f"{self.peak_bytes / GIB:.1f} GiB", "whole run": f"{self.seconds / 60:.1f} min"}
        return {"Summary": [["", "measured"], *map(list, (self.figures | whole).items())],
                "Steps": [["step", "seconds"], *([name, number(seconds)] for name, seconds in self.steps.items())]}

    def plots(self) -> list[dict[str, Any]]:
        def plot(title: str, values: Callable[[Sample], dict[str, float]]) -> dict[str, Any]:
            names = values(self.samples[-1]) if self.samples else {}
            return {"title": title, "x": "seconds since the first node started",
                    "lines": [{"name": name, "points": [[it.seconds, values(it)[name]] for it in self.samples]} for name in names]}
        return [plot("Processors in use", lambda it: it.cpu),
                plot("Memory, GiB", lambda it: {name: size / GIB for name, size in vars(it.memory).items()})]

    def measurements(self) -> dict[str, dict[str, Any]]:
        return self.measured


def groups(sessions: int, tls_sessions: int) -> Iterator[tuple[str, str, bool, int]]:
    """The name, the protocol, whether it has TLS, and the number of devices of each group that has any."""
    for tls, count in (True, tls_sessions), (False, sessions - tls_sessions):
        yield from ((protocol + "-tls" * tls, protocol, tls, count // 2) for protocol in ("mqtt", "xmpp") if count)


class Run:
    def __init__(self, options: argparse.Namespace, testbed: Testbed, result: Result) -> None:
        self.options, self.testbed, self.result = options, testbed, result
        self.source = f"make million, {number(result.sessions)} sessions on {result.machine}"
        self.parts: list[runs.Run] = []
        self.used: dict[int, float] = {}
        self.step_began = self.sampled = time.monotonic()

    def everything(self) -> None:
        try:
            self.all_steps()
        except BaseException:
            self.result.figures["when the run stopped"] = self.progress()
            raise

    def all_steps(self) -> None:
        testbed, result = self.testbed, self.result
        testbed.start_nodes(result.sessions)
        for setting in HURRY:
            testbed.cores[0].tell("cluster", "set", setting)
        self.done("nodes start, accounts are imported")
        time.sleep(self.options.idle_seconds)
        idle = self.idle("without devices")
        links = len(testbed.cores) + len(testbed.edges) - 1
        result.measured["idle"] = {"source": f"make million, {links + 1} idle nodes on {result.machine}",
                                   "link_us": round(1e6 * sum(idle.core_seconds) / len(testbed.cores) / links, 1)}
        if not result.sessions:
            return
        keep_nothing(testbed.cluster.binary, testbed.cluster.directory, testbed.cores[0].flags, rules=FLEET_RULES)
        testbed.cores[0].tell("stream", "add", STREAM, "--topics", "devices/#")
        self.connect()
        cost, killed_at = self.report()
        outcome = self.merge()
        totals = outcome["totals"]
        # Afterwards the devices of some parts leave, which delays those of others.
        after_kill = (second for second in outcome["series"] if second["phase"] == "measure" and outcome["unix_time"] + second["at"] > killed_at)
        stall = max((second["acknowledgement"]["max_us"] for second in after_kill), default=0) / 1e6
        self.note({"longest wait after the kill, s": number(stall)})
        if stall > self.options.wait_max:
            result.failures.append(f"a reading waited {number(stall)} s after the kill, and {number(self.options.wait_max)} s are allowed")
        stream = self.check_stream()
        result.measured["stream"] = {
            "source": self.source, **cost,
            "record_overhead_bytes": round(stream["bytes"] / max(1, stream["records"]) - totals["sent_bytes"] / max(1, totals["sent"])),
            "stall_seconds": stall, "sessions_per_shard": result.sessions / testbed.cluster.shards}
        self.done("the stream is checked")

    def idle(self, name: str) -> runs.Usage:
        idle = self.testbed.idle(self.options.idle_seconds)
        self.note({f"idle CPU {name}, % of a processor":
                   f"{100 * idle.cpu_seconds:.1f}: cores {100 * sum(idle.core_seconds):.1f}, edges {100 * idle.edge_seconds:.1f}"})
        self.done(f"idle {name}")
        return idle

    def scenario(self, edge: Any) -> runs.Scenario:
        options, first = self.options, 0
        scenario: runs.Scenario = {
            "name": "million", "warmup": "0s", "duration": runs.duration(options.reports * options.interval + 1), "drain": "5m", "patience": "5m",
            "servers": {}, "groups": {}, "thresholds": {"disconnects": 0, "sessions_lost": 0, "refused": 0, "unsent": 0, "unacknowledged": 0}}
        for name, protocol, tls, count in groups(self.result.sessions, self.result.tls_sessions):
            scenario["servers"][name] = runs.server([edge], protocol, tls)
            scenario["groups"][name] = {"server": name, "behaviour": "meter", "count": count, "first": first, "keep_alive": "20m",
                                        "publish": {"topic": "devices/u{n}/reading", "interval": runs.duration(options.interval)}}
            # An XMPP device gets its commands as messages to its address.
            scenario["groups"][name] |= {"subscribe": {"topic": "commands/u{n}/#"}} if protocol == "mqtt" else {}
            first += count
        return scenario

    def connect(self) -> None:
        """Each edge has one part of the scenario. A few of those ramp up at a time."""
        testbed, result = self.testbed, self.result
        empty, before = testbed.memory(), testbed.usage()
        for index, edge in enumerate(testbed.edges):
            self.wait("logins", lambda: sum(not part.has_reached("hold") for part in self.parts[-2 * self.options.busy_edges:]) < self.options.busy_edges)
            stem = testbed.cluster.directory / f"part-{index}"
            self.parts.append(testbed.start_run(stem, self.scenario(edge), f"--part={index}/{len(testbed.edges)}", f"--acknowledged={stem}.csv"))
        self.wait("logins", lambda: all(part.has_reached("hold") for part in self.parts))
        login = testbed.usage().less(before).cost(result.sessions)
        self.note({"devices connected": f"{number(self.connected())} in {number(time.monotonic() - before.seconds)} s",
                   "CPU for a login, edge + cores, µs": f"{number(login['edge_us'])} + {number(login['core_us'])}"})
        self.done("devices log in")
        time.sleep(self.options.idle_seconds)
        each = {name: max(0, size - getattr(empty, name)) / result.sessions for name, size in vars(testbed.memory()).items()}
        self.note({"memory for a device, KiB": ", ".join(f"{name} {number(size / 1024)}" for name, size in each.items())})
        result.measured["sessions"] = {"source": self.source, "core_bytes": round(each["cores"]), "socket_bytes": round(each["kernel"] / 2),
                                       "disk_bytes": round(host.directory_bytes(testbed.cluster.directory / "node-1") / result.sessions)}

    def report(self) -> tuple[dict[str, Any], float]:
        """Gives the cost of a record with the rate at which it was measured, and the time of day of the kill."""
        testbed, result, seconds = self.testbed, self.result, self.options.reports * self.options.interval
        idle = self.idle("with all devices")
        # The leader of the first shard has more duties than the others.
        victim = testbed.cluster.nodes[testbed.cluster.leaders()[0].get(0) or 1]
        testbed.favour_cores()
        for part in self.parts:
            part.release()
        began = time.monotonic()
        self.wait("reports", lambda: time.monotonic() >= began + STEADY_FROM * seconds)
        before, acknowledged = testbed.usage(), self.total("acknowledged")
        self.wait("reports", lambda: time.monotonic() >= began + KILLED_AT * seconds)
        # A machine that falls behind acknowledges fewer readings than are due.
        after, acknowledged = testbed.usage(), max(1, self.total("acknowledged") - acknowledged)
        rate = acknowledged / (after.seconds - before.seconds)
        record, killed_at = after.per_second_since(before).less(idle).cost(rate), time.time()
        testbed.kill_core(victim)
        self.note({"readings a second before the kill": f"{number(rate)} of {number(result.sessions / result.interval)}",
                   "CPU for a reading, edge + cores, µs": f"{number(record['edge_us'])} + {number(record['core_us'])}",
                   "a core was killed after": f"{number(after.seconds - began)} s of reporting"})
        self.wait("reports, one core is dead", lambda: all([part.has_ended() for part in self.parts]))
        self.done("devices report and leave")
        return {"record": record, "rate_per_core": round(rate / result.cores, 1)}, killed_at

    def merge(self) -> dict[str, Any]:
        file = result_file(self.options)
        done = subprocess.run([self.options.bin / "heronry-loadtest", "merge", *(part.result for part in self.parts), "--json", file],
                              capture_output=True, text=True)
        if not file.exists():
            raise RuntimeError(done.stderr.strip())
        outcome = dict(json.loads(file.read_text()))
        totals, waits = outcome["totals"], outcome["totals"]["acknowledgement"]
        self.note({"sockets that closed": number(totals["disconnects"]),
                   "acknowledgement p50 / p99 / longest, ms": " / ".join(number(waits[it] / 1000) for it in ("p50_us", "p99_us", "max_us"))})
        self.result.failures += [] if outcome["passed"] else [runs.missed(outcome)]
        return outcome

    def check_stream(self) -> dict[str, Any]:
        """Compares all records with the devices' books, and gives the stream's figures."""
        core, acknowledged = self.testbed.cores[0], [0] * self.result.sessions
        for part in self.parts:
            with part.result.with_suffix(".csv").open() as books:
                for row in csv.DictReader(books):
                    acknowledged[int(row["device"])] = int(row["acknowledged"])
        counts = self.patiently(lambda: self.read_stream(acknowledged))
        wrong = dict(zip(("readings missing", "readings recorded twice", "readings out of order", "records never acknowledged"), astuple(counts)[2:]))
        wrong["devices without a reading"] = acknowledged.count(0)
        figures = {"readings acknowledged": counts.acknowledged, "records in the stream": counts.rows} | wrong
        self.note({name: number(count) for name, count in figures.items()})
        self.result.failures += [f"{number(count)} {name}" for name, count in wrong.items() if count]
        return dict(json.loads(self.patiently(lambda: core.tell("stream", "show", STREAM, "--json"))))

    def patiently(self, ask: Callable[[], Answer]) -> Answer:
        """Asks until there is an answer: the cores may still be ending the sessions of all devices."""
        deadline = time.monotonic() + READ_SECONDS
        while time.monotonic() < deadline:
            try:
                return ask()
            except RuntimeError as error:
                self.testbed.watch(str(error))
                time.sleep(SAMPLE_SECONDS)
        return ask()

    def read_stream(self, acknowledged: list[int]) -> pipeline.Counts:
        core = self.testbed.cores[0]
        self.testbed.say("reading the stream")
        with subprocess.Popen([core.cluster.binary, "stream", "read", STREAM, *core.flags], stdout=subprocess.PIPE, stderr=subprocess.PIPE) as reader:
            assert reader.stdout and reader.stderr
            stamps = filter(None, map(STAMP.search, reader.stdout))
            counts = pipeline.count(acknowledged, ((int(stamp[1]), int(stamp[2]) - 1) for stamp in stamps))
            said = reader.stderr.read().decode(errors="replace")
        if reader.returncode != 0:
            raise RuntimeError(f"the stream cannot be read: {said.strip()}")
        return counts

    def connected(self) -> int:
        return sum(part.latest()["connected"] for part in self.parts)

    def total(self, count: str) -> int:
        """One of the load tool's counts, of all parts until now."""
        for part in self.parts:
            part.latest()
        return sum(part.counts[count] for part in self.parts)

    def progress(self) -> str:
        names = {"sent": "readings sent", "acknowledged": "acknowledged", "refused": "refused", "connect_failures": "logins failed", "disconnects": "sockets closed"}
        counts = (f"{number(total)} {name}" for count, name in names.items() if (total := self.total(count)))
        return ", ".join([f"{number(self.connected())} devices connected", *counts])

    def note(self, figures: dict[str, str]) -> None:
        """Figures are shown at once, because the report is many minutes away."""
        self.result.figures |= figures
        for name, figure in figures.items():
            self.testbed.say(f"{name}: {figure}")

    def done(self, step: str) -> None:
        self.result.steps[step], self.step_began = time.monotonic() - self.step_began, time.monotonic()

    def wait(self, what: str, holds: Callable[[], bool]) -> None:
        """The load tool's own patience bounds each wait."""
        while not holds():
            if time.monotonic() - self.sampled >= SAMPLE_SECONDS or not self.used:
                self.sample()
                self.testbed.watch(f"{what}: {self.progress()}")
            time.sleep(2 * runs.POLL_SECONDS)

    def sample(self) -> None:
        testbed, seconds = self.testbed, time.monotonic() - self.sampled
        running = [part for part in self.parts if not part.has_ended()]

        def processors(owners: list[Any]) -> float:
            now = {owner.process.pid: host.cpu_seconds(owner.process.pid) for owner in owners if owner.process.poll() is None}
            used = sum(total - self.used.get(pid, total) for pid, total in now.items())
            self.used |= now
            return used / seconds

        cpu = {"edges": processors(testbed.edges), "cores": processors(testbed.cores), "generators": processors(running)}
        self.sampled += seconds
        self.result.samples.append(Sample(self.sampled - testbed.began, self.connected(), testbed.memory(), cpu))


def result_file(options: argparse.Namespace) -> Path:
    """Where the sum of the load tool's results is kept."""
    return Path(options.out / "million-run.json")
