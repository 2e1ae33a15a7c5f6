#!/usr/bin/env python3
"""Heronry beside mosquitto, RabbitMQ and a bare relay in one run, as Markdown tables: costs, clusters, MQTT, overload, a reconnect storm, tenants and streams.

Each figure comes from a fresh server that is pinned to one processor, with the generator on another. CPU figures are medians of
several rounds over all scenarios, so that a machine whose speed drifts treats all servers alike. A measurement during which the hypervisor
ran other machines is repeated. docs/benchmarks.md has the setup, and the method of the table `manual`. The others add:

cluster   Cores and two edges are processes on all processors, with the generator (`heronry-loadtest run`). Messages are due at a fixed
          rate, topics have `keep = 0`, and subscribers persistent sessions. CPU is for each delivered message, idle CPU included.
          The cluster of --old runs at the same time, and the two take turns. cluster-overload is `overload` at three cores.
          A publish counts for the phase in which it was due, so more than the capacity means a growing queue: see the latency.
costs     Half load is half of what the slower of Heronry and mosquitto carries with window 1. Idle CPU is the process's with its
          sessions less that without them, so noise can make it negative.
failover  Three cores behind edges, with the shipped time-outs. Each device has an account and a persistent session, logs in once and
          subscribes below its name. Then 100 further devices publish 200 messages a second to 100 others, and a core gets SIGKILL.
fleet     Three nodes have both roles. Devices with five topics each publish below their names with QoS 1, under access rules and with
          `keep = 0`, and one reader gets all. CPU is that of all nodes. The cluster of --old takes turns with this one.
          The reader is at a node that does not lead its shard, and so are all clients in the saturated column.
mqtt      CPU is for each delivered message. RabbitMQ has quorum queues, and so fsyncs before its PUBACK as Heronry does.
          pairs, window: each publisher has a topic and a subscriber, and one message in flight, or eight.
          fan-in: each publisher sends ten messages a second to its own topic, and one subscriber gets all.
          five: each publisher takes turns among five topics below its name; Heronry has access rules and `keep = 0`.
          shared: each message reaches one of four members.
          bridge: one publisher with 256 messages in flight takes turns among its topics.
          log-entries: the proposals of three quiet cores over the messages that their edge has received.
overload  Stored publishes are offered at 50 %, 150 % and 50 % of what the server carries. Latency counts from when one was due.
          Onset is the first five seconds at 150 %, recovery the second after the overload, and the bystander one more pair.
stanzas   The nodes of `fleet`, with XMPP pairs that have resumption. So a session at its own leader pays for a copy on another machine.
streams   Topics have `keep = 0`. The backlog is filled by `readings` at full speed and replayed by one MQTT client, beside ten pairs
          with 1 000 QoS 0 messages a second. PostgreSQL shares the generator's processor; its lag is the time from the last PUBACK
          to the last row.
storm     All connections are reset at once, and return with a full TLS 1.3 handshake, a token and resumption; `limits.rate` is on.

A whole run ends after --minutes. Each table gets one round, `cluster` three, and then as many as there is time for: `manual` first,
with --write even before the first round of the others. A table for which no time is left is named. Ctrl-C prints those that are complete.
Exit code 1: a measurement failed. A missed target is only marked in its table.
"""

import argparse
import itertools
import json
import math
import os
import statistics
import subprocess
import time
import traceback
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path
from typing import Any

import bench_cluster
import bench_fleet
import bench_manual
import bench_streams
import bench_tables
import command
import host
from cluster import MQTT_PORT, START_SECONDS, Cluster, say, until
from servers import FLEET_RULES, Heronry, Mosquitto, RabbitMq, has_policies, keep_nothing

TIMEOUT_SECONDS = 900
# By default mosquitto saves every 30 minutes. With `saving` it writes and fsyncs its whole database after each change.
MOSQUITTOS = {
    "mosquitto": [],
    "mosquitto-persistent": ["persistence true"],
    "mosquitto-saving": ["persistence true", "autosave_on_changes true", "autosave_interval 1"],
}
# Keys of `limits.shard` that refuse early, for fleets that prefer latency to bursts.
EARLY_SHEDDING = {"commit_delay_target": "10ms", "commit_delay_grace": "100ms", "commit_queue_min": "2"}
# Keys of `limits.shard` that let one account store a long backlog.
LONG_BACKLOG = {"stored_messages_max": "1000000", "stored_bytes_max": "1GiB"}
SHARD_LIMITS = {"xmpp-early": EARLY_SHEDDING, "xmpp-backlog": LONG_BACKLOG}
# The end of the name of a server whose topics keep no history.
KEEP_0 = "-keep-0"
# The same under `FLEET_RULES`.
RULED = "mqtt-rules" + KEEP_0
# The domain of a tenant that sends all it can, its pairs of clients, and its quota of messages in a second.
TENANT, TENANT_PAIRS, TENANT_RATE = "tenant.example", 50, 1000
# Scenarios that take long, or whose figures do not depend on the machine's speed.
MEASURED_ONCE = ("idle", "mqtt-idle", "storm", "readings")
# By then an idle store has flushed its memtables. Idle CPU needs longer: the deadlines of logins must have passed.
MEMORY_SETTLES_SECONDS = 15
# A measurement is disturbed when the hypervisor has taken more than this part of a processor.
STOLEN_MAX = 0.02
# The tables that `--write` puts into the checkout: that of the manual, and that of the capacity model.
PUBLISHED = {"manual", "cluster"}


@dataclass(frozen=True)
class Size:
    """How large and how long a run is. Times are seconds."""

    warm_up: float
    duration: float
    settle: float
    watch: float
    idle_sessions: int
    # Never shorter: Heronry sheds no load in the first ten seconds of a leader, nor in the first second of an overload.
    overload: float = 10
    rounds: int = 1
    overload_rounds: int = 1
    # How long disturbed measurements may take in all; later ones count.
    patience: float = 0
    pairs: int = 10
    publishers: int = 300
    subscribers: tuple[int, ...] = (1000, 5000)
    storm_sessions: int = 15_000
    # The subscribers and the stored messages beside which a quiet pair is measured.
    audience: int = 10_000
    backlog: int = 100_000
    mqtt_pairs: int = 200
    # Publishers of which each sends ten messages a second, or all it can.
    sensors: int = 2000
    bridge_topics: int = 10_000
    # The records of a stream's backlog.
    records: int = 500_000
    # For how long log entries are counted.
    quiet: float = 4
    # The devices beside which a core is killed.
    devices: int = 2000


FULL = Size(warm_up=0.5, duration=1.5, settle=35, watch=30, idle_sessions=19_000, rounds=3, patience=30)
QUICK = Size(warm_up=0.5, duration=1.5, settle=2, watch=3, idle_sessions=10_000, records=300_000)


class OutOfTime(Exception):
    """A table needs a further measurement after the deadline."""


class Bench:
    """Measures what the tables ask for, each thing once in a round.

    A server is `xmpp` or `mqtt` (Heronry by that protocol), one of `SHARD_LIMITS`, `mqtt-cluster` (three cores and an
    edge), `relay`, `rabbitmq`, or one of `MOSQUITTOS`. `KEEP_0` may follow `mqtt` and `mqtt-cluster`;
    `RULED` has access rules too.
    Those of `bench_streams.SERVERS` have a stream. Heronry is the program `heronry`.
    A result is that of a scenario of `heronry-loadtest`; it is empty if the scenario has failed.
    """

    def __init__(self, options: argparse.Namespace, size: Size, rabbitmq: Path | None = None, rows: bench_cluster.Rows = bench_cluster.Rows()) -> None:
        self.programs, self.size, self.rabbitmq, self.rows = options.bin, size, rabbitmq, rows
        self.heronry: Path = self.programs / "heronry"
        processors = sorted(os.sched_getaffinity(0))
        self.server_cpu, self.generator_cpu = processors[0], processors[-1]
        self.timing = f"--warm-up {size.warm_up} --duration {size.duration}"
        self.results: dict[str, dict[str, Any]] = {}
        self.rounds: dict[str, list[dict[str, Any]]] = {}
        # By the table that has asked for them: the measurements that get further rounds.
        self.repeated: dict[str, dict[str, Callable[[], dict[str, Any]]]] = {}
        self.table = ""
        # How long the last round of each measurement took.
        self.took: dict[str, float] = {}
        # Whether the CPU of idle sessions is wanted, which takes minutes.
        self.watches_idle = False
        self.began, self.deadline = time.monotonic(), math.inf
        self.patience = size.patience
        self.discarded = self.disturbed = 0

    def variants(self, server: str) -> list[str]:
        """A Heronry as shipped, and with `keep = 0` if the program has policies."""
        return [server, server + KEEP_0] if has_policies(self.heronry) else [server]

    def messages(self, server: str, flags: str = "", tls: str = "none", pairs: int = 0) -> dict[str, Any]:
        scenario, pairs = {"xmpp": "messages", "relay": "floor"}.get(server, "mqtt"), pairs or self.size.pairs
        return self.result(server, f"{scenario} --pairs {pairs} {self.timing} {flags}", 2 * pairs, tls)

    @cached_property
    def half_rate(self) -> int:
        """Half of the messages a second that the slower of Heronry and mosquitto carries with window 1 in the first round."""
        return max(1, int(min(self.messages(server).get("messages_per_second", 0) for server in ("xmpp", "mosquitto")) / 2))

    def idle(self, server: str, tls: str = "none") -> dict[str, Any]:
        """With `session_bytes`: the growth after the first fifth of the sessions, which also fill buffers and caches."""
        size, scenario = self.size, "idle" if server == "xmpp" else "mqtt-idle"
        watched = size.watch if self.watches_idle and tls == "none" and server != "mqtt" else 0
        settle = size.settle if watched else min(size.settle, MEMORY_SETTLES_SECONDS)
        flags = f"--steps {size.idle_sessions // 5},{size.idle_sessions} --settle {settle} --watch {watched} --source-addresses 8"
        result = self.result(server, f"{scenario} {flags}", size.idle_sessions, tls)
        if not result:
            return {}
        first, last = result["steps"]
        # An older generator reports only all resident memory.
        memory = "anonymous_bytes" if "anonymous_bytes" in last["server"] else "rss_bytes"
        growth = last["server"][memory] - first["server"][memory]
        return {**last, "session_bytes": growth / (last["sessions"] - first["sessions"])}

    def idle_together(self, servers: list[str]) -> None:
        """Measures all idle sessions at the same time, because most of it is waiting. The logins of those of which only memory counts
        fall between the first and the last count of the others' CPU."""
        def measure(server: str, tls: str) -> None:
            time.sleep(self.size.watch if self.watches_idle and (tls != "none" or server == "mqtt") else 0)
            self.idle(server, tls)
        with ThreadPoolExecutor(2 * len(servers)) as threads:
            list(threads.map(measure, 2 * servers, ["none"] * len(servers) + ["direct"] * len(servers)))

    def logins(self, tls: str, at_once: int = 32) -> dict[str, Any]:
        users = max(100, 2 * at_once)
        flags = f"--users {users} --concurrency {at_once} --source-addresses 4 --duration {self.size.duration}"
        return self.result("xmpp", f"login {flags}", users, tls)

    def fanout(self, server: str, subscribers: int, flags: str = "") -> dict[str, Any]:
        scenario = {"xmpp": "fanout", "relay": "floor"}.get(server, "mqtt --pairs 1")
        return self.result(server, f"{scenario} --subscribers {subscribers} {self.timing} {flags}", subscribers + 1)

    def fan_in(self, server: str, flags: str, subscribers: int = 1) -> dict[str, Any]:
        # The longer warm-up creates the topics.
        timing = f"--warm-up {4 * self.size.warm_up} --duration {self.size.duration}"
        scenario = f"mqtt --wildcard --pairs {self.size.sensors} --subscribers {subscribers} {timing} {flags}"
        return self.result(server, scenario, self.size.sensors + subscribers)

    def bridge(self, server: str, qos: int, topics: int) -> dict[str, Any]:
        # The longer warm-up creates the topics.
        timing = f"--warm-up {6 * self.size.warm_up} --duration {self.size.duration}"
        return self.result(server, f"mqtt --wildcard --pairs 1 --window 256 --qos {qos} --topics {topics} {timing}", 2)

    def five_topics(self, server: str, window: int) -> dict[str, Any]:
        return self.messages(RULED if server == "mqtt" else server, f"--by-name --topics 5 --window {window}", pairs=self.size.mqtt_pairs)

    def five_shared(self, server: str, has_rules: bool = False) -> dict[str, Any]:
        return self.fan_in(RULED if has_rules else server, "--qos 1 --shared --by-name --topics 5", subscribers=4)

    def log_entries(self, server: str) -> dict[str, Any]:
        """With `entries_per_message`. The load outlasts the time in which they are counted."""
        pairs = 5 * self.size.pairs
        return self.result(server, f"mqtt --qos 1 --pairs {pairs} --rate {2 * pairs} --warm-up 3 --duration {self.size.quiet}", 2 * pairs)

    def publishes(self, server: str) -> dict[str, Any]:
        scenario = "telemetry --publishers" if server == "xmpp" else "mqtt --qos 1 --pairs"
        return self.result(server, f"{scenario} {self.size.publishers} {self.timing}", 2 * self.size.publishers + 3)

    def overload(self, server: str = "xmpp") -> dict[str, Any]:
        flags = f"--pairs {self.size.publishers} --warm-up {self.size.warm_up} --duration {self.size.overload}"
        return self.result(server, f"overload {flags}", 2 * self.size.publishers + 2)

    def storm(self) -> dict[str, Any]:
        sessions = self.size.storm_sessions
        return self.result("xmpp", f"storm --sessions {sessions} --source-addresses 8 --settle {self.size.warm_up}", sessions, "starttls")

    def bystander(self) -> dict[str, Any]:
        flags = f"--subscribers {self.size.audience} --backlog {self.size.backlog} --source-addresses 8 {self.timing}"
        return self.result("xmpp-backlog", f"bystander {flags}", self.size.audience + 4)

    def beside_tenant(self, qos: int) -> dict[str, Any]:
        """With `alone` and `beside`: the latency of one domain without a tenant at its quota and with one; and that tenant's rate."""
        flags = f"--qos {qos} --pairs {self.size.pairs} --rate {TENANT_RATE} --warm-up {self.size.warm_up} --duration {2 * self.size.duration}"
        return self.result("mqtt-tenant", f"mqtt {flags}", 2 * self.size.pairs)

    def result(self, server: str, scenario: str, accounts: int, tls: str = "none") -> dict[str, Any]:
        heronry = self.heronry
        is_other_program = server.startswith(("xmpp", "mqtt")) and heronry != self.programs / "heronry"
        name = f"{server}{f' of {heronry}' if is_other_program else ''}: {scenario.strip()} --tls {tls}"
        measure = partial(self.measure, heronry, server, scenario, accounts, tls)
        if name not in self.results:
            if time.monotonic() > self.deadline:
                raise OutOfTime
            self.add_round(name, measure)
        if not scenario.startswith(MEASURED_ONCE) and "cluster" not in server:
            self.repeated.setdefault(self.table, {}).setdefault(name, measure)
        return self.results[name]

    def repeat(self, table: str, rounds: int, deadline: float) -> None:
        """Brings all measurements of a table to so many rounds, unless that would take beyond the deadline."""
        due = {name: measure for name, measure in self.repeated.get(table, {}).items() if len(self.rounds[name]) < rounds}
        if time.monotonic() + sum(self.took[name] for name in due) <= deadline:
            for name, measure in due.items():
                self.add_round(name, measure)

    def add_round(self, name: str, measure: Callable[[], dict[str, Any]]) -> None:
        rounds, began = self.rounds.setdefault(name, []), time.monotonic()
        say(f"{time.monotonic() - self.began:4.0f} s  round {len(rounds) + 1}  {name}")
        try:
            rounds.append(self.undisturbed(measure))
        except command.FAILURES as error:
            say(f"        failed: {error}")
            rounds.append({})
        self.results[name], self.took[name] = median(rounds), time.monotonic() - began

    def undisturbed(self, measure: Callable[[], dict[str, Any]]) -> dict[str, Any]:
        """Measures until the machine had its processors to itself, or patience is over. The result has no say in that."""
        while True:
            began, stolen = time.monotonic(), host.stolen_seconds()
            result = measure()
            took, stolen = time.monotonic() - began, host.stolen_seconds() - stolen
            if stolen <= STOLEN_MAX * took:
                return result
            if took > self.patience:
                self.disturbed += 1
                return result
            say(f"        once more: other machines took {stolen:.1f} s")
            self.patience -= took
            self.discarded += 1

    def measure(self, heronry: Path, name: str, scenario: str, accounts: int, tls: str) -> dict[str, Any]:
        if name == "relay":
            return self.loadtest(f"{scenario} --relay-pin {self.server_cpu}")
        if "cluster" in name:
            return self.count_entries(heronry, name, scenario, accounts)
        if "tenant" in name:
            return self.flood(heronry, scenario, accounts)
        if name in bench_streams.SERVERS:
            return bench_streams.measure(self, heronry, name, scenario, accounts)
        # The storm meets the rate limits as shipped, and comes back by token, which rules out choosing a mechanism.
        is_storm = scenario.startswith("storm")
        first_port = host.free_ports(5)
        with (Mosquitto(first_port, self.server_cpu, MOSQUITTOS[name]) if name in MOSQUITTOS else
              RabbitMq(self.rabbitmq, first_port, self.server_cpu) if name == "rabbitmq" else
              Heronry(heronry, first_port, self.server_cpu, rates=is_storm, mqtt=name.startswith("mqtt"),
                      shard_limits=SHARD_LIMITS.get(name))) as server:
            if isinstance(server, RabbitMq):
                server.create_accounts(accounts, command.PASSWORD)
            server.start()
            if isinstance(server, Heronry):
                server.create_accounts(accounts, command.PASSWORD)
                if name.endswith(KEEP_0):
                    keep_nothing(heronry, server.directory, server.arguments(), rules=FLEET_RULES * (name == RULED))
            plain, direct = (server.port, server.port_tls) if name.startswith("xmpp") else (server.port_mqtt, server.port_mqtt_tls)
            result = self.loadtest(
                f"{scenario} --server 127.0.0.1:{direct if tls == 'direct' else plain} --tls {tls} --pid {server.pid} "
                f"--password-template {command.PASSWORD} {'' if is_storm else '--mechanism SCRAM-SHA-1'}")
            server.process.kill()
            return result

    def count_entries(self, heronry: Path, name: str, scenario: str, accounts: int) -> dict[str, Any]:
        """Divides the log entries that all cores propose by the messages that the edge receives, once all topics exist."""
        with Cluster(heronry, edges=(4,), mqtt=True) as cluster, ThreadPoolExecutor() as threads:
            cores, edge = [cluster.nodes[core] for core in cluster.cores], cluster.nodes[4]

            def counts() -> tuple[float, float]:
                entries = sum(core.metric("heronry_shard_proposals_total") for core in cores)
                return entries, edge.metric('heronry_mqtt_messages_total{direction="received"')

            cluster.start()
            cluster.create_accounts(accounts, command.PASSWORD)
            if name.endswith(KEEP_0):
                keep_nothing(heronry, cluster.directory, cores[0].flags)
            load = threads.submit(self.loadtest, f"{scenario} --server {edge.address}:{MQTT_PORT} --password-template {command.PASSWORD}")
            until(START_SECONDS, lambda: load.done() or counts()[1] >= accounts)
            before = counts()
            time.sleep(self.size.quiet)
            entries, messages = (after - first for after, first in zip(counts(), before))
            result = load.result()
            cluster.kill()
            if not messages:
                raise RuntimeError("the load was over before log entries were counted")
            return {**result, "entries_per_message": entries / messages}

    def flood(self, heronry: Path, scenario: str, accounts: int) -> dict[str, Any]:
        """Measures a scenario twice at one server, the second time while the clients of a tenant send all they can with QoS 1."""
        with Heronry(heronry, host.free_ports(5), self.server_cpu, mqtt=True) as server:
            def domain(*words: str) -> Any:
                return json.loads(subprocess.run([heronry, "domain", *words, "--json", *server.arguments()], check=True, capture_output=True).stdout)

            def rate() -> int:
                return int(domain("show", TENANT)["usage"]["messages_per_second"])

            server.start()
            domain("add", TENANT, "--max-message-rate", str(TENANT_RATE))
            server.create_accounts(accounts, command.PASSWORD)
            server.create_accounts(2 * TENANT_PAIRS, command.PASSWORD, TENANT)
            target = f"--server 127.0.0.1:{server.port_mqtt} --password-template {command.PASSWORD}"
            alone = self.loadtest(f"{scenario} {target}")
            load = f"mqtt --qos 1 --pairs {TENANT_PAIRS} --window 256 --duration {TIMEOUT_SECONDS} --domain {TENANT} {target} --pin {self.generator_cpu}"
            with subprocess.Popen([self.programs / "heronry-loadtest", *load.split()], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as tenant:
                try:
                    until(START_SECONDS, lambda: rate() >= 0.9 * TENANT_RATE)
                    beside = self.loadtest(f"{scenario} {target}")
                    return {"alone": alone["latency"], "beside": beside["latency"], "tenant_rate": rate(), "quota": TENANT_RATE}
                finally:
                    tenant.kill()
                    server.process.kill()

    def loadtest(self, arguments: str, pinned: bool = True) -> dict[str, Any]:
        line = [str(self.programs / "heronry-loadtest"), *arguments.split(), *["--pin", str(self.generator_cpu)] * pinned, "--json", "-"]
        done = subprocess.run(line, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
        if done.returncode != 0:
            raise RuntimeError(done.stderr.strip())
        report = json.loads(done.stdout)
        result = report["result"]
        if result.get("misplaced") or result.get("missing") or any(step["lost"] for step in result.get("steps", [])):
            raise RuntimeError(f"messages were misplaced or missing, or sessions lost: {result}")
        return {**result, "generator": report["generator"]}


def median(rounds: list[dict[str, Any]]) -> dict[str, Any]:
    """The median of each number in the results of a scenario; of `missing`, the sum. Empty if any round has failed."""
    def of(key: str) -> Any:
        values: list[Any] = [result.get(key) for result in rounds]
        if all(isinstance(value, dict) for value in values):
            return median(values)
        if key == "phases":
            return [median(list(phase)) for phase in zip(*values, strict=True)]
        if key == "missing":
            return sum(values)
        if not all(isinstance(value, int | float) for value in values):
            return values[0]
        middle = statistics.median_low(values)
        return command.Median(middle, (max(values) - min(values)) / 2 / middle) if isinstance(middle, float) and middle else middle
    return {key: of(key) for key in rounds[0]} if all(rounds) else {}


# Those with long measurements come early, so that a run which meets its deadline ends soon after it.
TABLES: dict[str, Callable[[Bench], str]] = {
    "cluster": bench_cluster.table, "cluster-overload": bench_cluster.overload_table,
    "fleet": bench_fleet.messages_table, "stanzas": bench_fleet.stanzas_table, "failover": bench_fleet.failover_table,
    "manual": bench_manual.tables,
    "streams": bench_streams.table, "overload": bench_tables.overload, "storm": bench_tables.storm,
    "tenants": bench_tables.tenants, "bystander": bench_tables.bystander, "costs": bench_tables.costs, "mqtt": bench_tables.mqtt,
}


@dataclass
class Progress:
    """How far a run has come."""

    # What each table took. A measurement that several have counts for the first.
    seconds: dict[str, float] = field(default_factory=dict)
    # The program and the name of each table that has all its figures.
    complete: list[tuple[Path, str]] = field(default_factory=list)
    # Tables for which there was no time.
    left_out: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)


def measure_all(bench: Bench, options: argparse.Namespace, tables: dict[str, Callable[[Bench], str]], progress: Progress) -> None:
    programs = [options.bin / "heronry", *options.also]
    published, others = [name for name in tables if name in PUBLISHED], [name for name in tables if name not in PUBLISHED]
    bench.deadline = math.inf if options.rounds else bench.began + 60 * options.minutes

    @contextmanager
    def timed(name: str) -> Iterator[None]:
        bench.table, began = name, time.monotonic()
        try:
            yield
        except OutOfTime:
            progress.left_out.append(name)
        except command.FAILURES as error:
            progress.failures.append(f"{name}: {error}")
        progress.seconds[name] = progress.seconds.get(name, 0) + time.monotonic() - began

    def first_round(names: list[str]) -> None:
        for bench.heronry, name in itertools.product(programs, names):
            with timed(name):
                # Making a table measures its first round.
                tables[name](bench)
                progress.complete.append((bench.heronry, name))

    def further_rounds(names: list[str]) -> None:
        for rounds, name in itertools.product(range(2, bench.size.rounds + 1), names):
            with timed(name):
                bench.repeat(name, rounds, bench.deadline)

    bench.watches_idle = "costs" in tables
    protocols = {"xmpp": {"costs", "manual"}, "mqtt": {"mqtt", "mqtt-memory", "manual"}}
    if idle := [protocol for protocol, names in protocols.items() if names & set(options.only)]:
        for bench.heronry in programs:
            with timed("idle sessions"):
                bench.idle_together([*idle, "mosquitto"])
    first_round(published)
    if options.write:
        further_rounds(published)
    first_round(others)
    further_rounds(published)
    further_rounds(others)


def main(options: argparse.Namespace) -> bool:
    if options.write and (options.also or options.old or options.settings or not PUBLISHED & set(options.only)):
        raise RuntimeError(f"--write takes one of the tables {' and '.join(sorted(PUBLISHED))}, of one program with its defaults")
    host.raise_open_files()
    size = QUICK if options.quick else FULL
    size = replace(size, rounds=options.rounds, overload_rounds=options.rounds) if options.rounds else size
    size = replace(size, devices=options.devices, records=options.records or size.records)
    rows = bench_cluster.Rows(tuple(options.cores), tuple(options.rates), options.pairs, options.seconds, options.old, dict(options.settings))
    bench = Bench(options, size, options.rabbitmq, rows)
    tables = {name: TABLES[name] for name in options.only if name in TABLES}
    if mqtt_rows := [name for name in options.only if name not in TABLES]:
        tables["mqtt rows"] = partial(bench_tables.mqtt, only=mqtt_rows)
    progress = Progress()
    try:
        measure_all(bench, options, tables, progress)
    except KeyboardInterrupt:
        progress.failures.append("interrupted")
    except Exception as error:
        # A mistake of this script is not to cost the tables that are complete.
        traceback.print_exc()
        progress.failures.append(repr(error))
    measured = sum(map(len, bench.rounds.values()))
    disturbed = f"Other machines disturbed {bench.disturbed} of the run's {measured} measurements; {bench.discarded} more were repeated."
    command.write_json(options.out / "bench.json", bench.results)
    command.write_json(options.out / "bench-rounds.json", bench.rounds)
    for bench.heronry, name in progress.complete:
        bench.table = name
        rounds = min((len(bench.rounds[it]) for it in bench.repeated.get(name, {})),
                     default={"cluster": size.rounds, "fleet": size.rounds, "stanzas": size.rounds, "cluster-overload": size.overload_rounds}.get(name, 1))
        beside = f", with mosquitto {Mosquitto().version()}" if name.startswith(("costs", "mqtt", "streams", "manual")) else ""
        if options.rabbitmq and name.startswith("mqtt"):
            beside += f" and RabbitMQ {RabbitMq(options.rabbitmq).version()}"
        text = f"{tables[name](bench)}\n\n`make bench{' ARGS=--quick' * options.quick}`, {rounds} round{'s' * (rounds > 1)} on {command.this_machine()}{beside}."
        print(f"\n## {name}{f' of {bench.heronry}' if options.also else ''}\n\n{text}\n", flush=True)
        if options.write and name == "manual" and bench_tables.FAILED not in text:
            command.write_section("make bench", f"{text}\nThe build is `{options.bin.name}`. {disturbed}")
            command.write_section("make bench", bench_manual.ratios(bench), command.README)
    bench.heronry = options.bin / "heronry"
    if (bench.heronry, "cluster") in progress.complete and (found := bench_cluster.of_three(bench)):
        command.write_measurements(options, "load", bench_cluster.measurements(found))
    seconds = ", ".join(f"{name} {took:.0f}" for name, took in progress.seconds.items())
    print(f"{disturbed}\nSeconds: {seconds}; {time.monotonic() - bench.began:.0f} in all.", *(f"Failed: {it}" for it in progress.failures), sep="\n")
    if progress.left_out:
        print(f"There was no time for {', '.join(progress.left_out)}: use --only, or more --minutes.")
    return all(bench.results.values()) and not progress.failures


if __name__ == "__main__":
    flags = command.parser(__doc__)
    flags.add_argument("--quick", action="store_true", help="one round instead of three, and fewer idle sessions")
    flags.add_argument("--rounds", type=command.at_least(1), help="so many rounds, however long they take")
    flags.add_argument("--minutes", type=command.above_zero, default=14.5, help="no measurement begins later (%(default)s)")
    flags.add_argument("--only", nargs="+", choices=[*TABLES, *bench_tables.MQTT_ROWS], default=list(TABLES), metavar="NAME",
                       help=f"these tables ({', '.join(TABLES)}) or rows of mqtt ({', '.join(bench_tables.MQTT_ROWS)})")
    flags.add_argument("--also", nargs="+", type=command.program, default=[], metavar="PROGRAM",
                       help="further builds of heronry, each with its own tables, in the same rounds")
    flags.add_argument("--rabbitmq", type=Path, metavar="DIRECTORY", help="also measure the RabbitMQ there (tools/rabbitmq.sh)")
    usual = bench_cluster.Rows()
    flags.add_argument("--old", type=command.program, metavar="PROGRAM", help="an older heronry to compare clusters with; the targets are for commit 8403b22, and in `fleet` for 3d166918")
    flags.add_argument("--cores", nargs="+", type=command.at_least(1), default=usual.cores, help="the sizes of `cluster` %(default)s")
    flags.add_argument("--rates", nargs="+", type=command.at_least(1), default=usual.rates, help="its messages a second %(default)s")
    flags.add_argument("--pairs", type=command.at_least(1), default=usual.pairs, help="its pairs of clients (%(default)s)")
    flags.add_argument("--seconds", type=command.above_zero, default=usual.seconds, help="the length of its measurements (%(default)s)")
    flags.add_argument("--devices", type=command.at_least(1), default=FULL.devices, help="the devices of `failover` (%(default)s)")
    flags.add_argument("--records", type=command.at_least(1), help=f"the backlog of `streams` ({FULL.records})")
    command.add_settings(flags, "the nodes of the tables of clusters, but for those of --old")
    command.run(main, flags)
