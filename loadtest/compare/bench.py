#!/usr/bin/env python3
"""Heronry beside mosquitto and a bare relay in one run, as Markdown tables: costs, MQTT, overload, and a reconnect storm.

Each figure comes from a fresh server that is pinned to one processor, with the generator on another.
Exit code 1: a measurement failed. A missed target is only marked in its table.
"""

import argparse
import json
import os
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import bench_tables
import command
import host
from cluster import say
from servers import Heronry, Mosquitto

TIMEOUT_SECONDS = 900
# By default mosquitto saves every 30 minutes. With `saving` it writes and fsyncs its whole database after each change.
MOSQUITTOS = {
    "mosquitto": [],
    "mosquitto-persistent": ["persistence true"],
    "mosquitto-saving": ["persistence true", "autosave_on_changes true", "autosave_interval 1"],
}


@dataclass(frozen=True)
class Size:
    """How large and how long a run is. Times are seconds."""

    warm_up: float
    duration: float
    settle: float
    watch: float
    idle_sessions: int
    # Never shorter: Heronry sheds no load in the first ten seconds of a leader, nor in the first two of an overload.
    overload: float = 10
    pairs: int = 10
    publishers: int = 300
    subscribers: tuple[int, ...] = (1000, 5000)
    storm_sessions: int = 15_000


FULL = Size(warm_up=2, duration=10, settle=35, watch=30, idle_sessions=19_000)
QUICK = Size(warm_up=0.5, duration=2, settle=2, watch=3, idle_sessions=10_000)


class Bench:
    """Measures what the tables ask for, each thing once.

    A server is `xmpp` or `mqtt` (Heronry by that protocol), `relay`, or one of `MOSQUITTOS`. A result is that of a scenario of
    `heronry-loadtest`; it is empty if the scenario has failed.
    """

    def __init__(self, options: argparse.Namespace, size: Size) -> None:
        self.programs, self.size = options.bin, size
        processors = sorted(os.sched_getaffinity(0))
        self.server_cpu, self.generator_cpu = processors[0], processors[-1]
        self.timing = f"--warm-up {size.warm_up} --duration {size.duration}"
        self.results: dict[str, dict[str, Any]] = {}
        self.began = time.monotonic()

    def messages(self, server: str, flags: str = "", tls: str = "none") -> dict[str, Any]:
        scenario = {"xmpp": "messages", "relay": "floor"}.get(server, "mqtt")
        return self.result(server, f"{scenario} --pairs {self.size.pairs} {self.timing} {flags}", 2 * self.size.pairs, tls)

    def half_rate(self) -> int:
        """Half of the messages a second that the slower of Heronry and mosquitto carries with window 1."""
        return max(1, int(min(self.messages(server).get("messages_per_second", 0) for server in ("xmpp", "mosquitto")) / 2))

    def idle(self, server: str, tls: str = "none") -> dict[str, Any]:
        """With `session_bytes`: the growth after the first fifth of the sessions, which also fill buffers and caches."""
        size, scenario = self.size, "idle" if server == "xmpp" else "mqtt-idle"
        watch = size.watch if tls == "none" and server != "mqtt" else 0
        flags = f"--steps {size.idle_sessions // 5},{size.idle_sessions} --settle {size.settle} --watch {watch} --source-addresses 8"
        result = self.result(server, f"{scenario} {flags}", size.idle_sessions, tls)
        if not result:
            return {}
        first, last = result["steps"]
        # An older generator reports only all resident memory.
        memory = "anonymous_bytes" if "anonymous_bytes" in last["server"] else "rss_bytes"
        growth = last["server"][memory] - first["server"][memory]
        return {**last, "session_bytes": growth / (last["sessions"] - first["sessions"])}

    def logins(self, tls: str) -> dict[str, Any]:
        return self.result("xmpp", f"login --users 100 --source-addresses 4 --duration {self.size.duration}", 100, tls)

    def fanout(self, server: str, subscribers: int) -> dict[str, Any]:
        scenario = "fanout" if server == "xmpp" else "mqtt --pairs 1"
        return self.result(server, f"{scenario} --subscribers {subscribers} {self.timing}", subscribers + 1)

    def publishes(self, server: str) -> dict[str, Any]:
        scenario = "telemetry --publishers" if server == "xmpp" else "mqtt --qos 1 --pairs"
        return self.result(server, f"{scenario} {self.size.publishers} {self.timing}", 2 * self.size.publishers + 3)

    def overload(self) -> dict[str, Any]:
        flags = f"--pairs {self.size.publishers} --warm-up {self.size.warm_up} --duration {self.size.overload}"
        return self.result("xmpp", f"overload {flags}", 2 * self.size.publishers + 2)

    def storm(self) -> dict[str, Any]:
        sessions = self.size.storm_sessions
        return self.result("xmpp", f"storm --sessions {sessions} --source-addresses 8 --settle {self.size.warm_up}", sessions, "starttls")

    def result(self, server: str, scenario: str, accounts: int, tls: str = "none") -> dict[str, Any]:
        name = f"{server}: {scenario.strip()} --tls {tls}"
        if name not in self.results:
            say(f"{time.monotonic() - self.began:4.0f} s  {name}")
            try:
                self.results[name] = self.measure(server, scenario, accounts, tls)
            except command.FAILURES as error:
                say(f"        failed: {error}")
                self.results[name] = {}
        return self.results[name]

    def measure(self, name: str, scenario: str, accounts: int, tls: str) -> dict[str, Any]:
        if name == "relay":
            return self.loadtest(f"{scenario} --relay-pin {self.server_cpu}")
        # The storm meets the rate limits as shipped, and comes back by token, which rules out choosing a mechanism.
        is_storm = scenario.startswith("storm")
        first_port = host.free_ports(5)
        with (Mosquitto(first_port, self.server_cpu, MOSQUITTOS[name]) if name in MOSQUITTOS else
              Heronry(self.programs / "heronry", first_port, self.server_cpu, rates=is_storm, mqtt=name == "mqtt")) as server:
            server.start()
            if name not in MOSQUITTOS:
                server.create_accounts(accounts, command.PASSWORD)
            plain, direct = (server.port, server.port_tls) if name == "xmpp" else (server.port_mqtt, server.port_mqtt_tls)
            result = self.loadtest(
                f"{scenario} --server 127.0.0.1:{direct if tls == 'direct' else plain} --tls {tls} --pid {server.pid} "
                f"--password-template {command.PASSWORD} {'' if is_storm else '--mechanism SCRAM-SHA-1'}")
            server.process.kill()
            return result

    def loadtest(self, arguments: str) -> dict[str, Any]:
        line = [str(self.programs / "heronry-loadtest"), *arguments.split(), "--pin", str(self.generator_cpu), "--json", "-"]
        done = subprocess.run(line, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
        if done.returncode != 0:
            raise RuntimeError(done.stderr.strip())
        report = json.loads(done.stdout)
        result = report["result"]
        if result.get("misplaced") or any(step["lost"] for step in result.get("steps", [])):
            raise RuntimeError(f"messages were misplaced or sessions lost: {result}")
        return {**result, "generator": report["generator"]}


TABLES: dict[str, Callable[[Bench], str]] = {
    "costs": bench_tables.costs, "mqtt": bench_tables.mqtt, "overload": bench_tables.overload, "storm": bench_tables.storm,
}


def main(options: argparse.Namespace) -> bool:
    host.raise_open_files()
    bench = Bench(options, QUICK if options.quick else FULL)
    setup = f"`make bench{' ARGS=--quick' if options.quick else ''}` on {command.this_machine()}"
    for name in options.only:
        beside = f", with mosquitto {Mosquitto().version()}" if name in ("costs", "mqtt") else ""
        text = f"{TABLES[name](bench)}\n\n{setup}{beside}."
        print(f"\n## {name}\n\n{text}\n", flush=True)
        command.write_json(options.out / "bench.json", bench.results)
        if options.write:
            command.write_section(f"make bench, {name}", text)
    return all(bench.results.values())


if __name__ == "__main__":
    flags = command.parser(__doc__)
    flags.add_argument("--quick", action="store_true", help="2 s instead of 10 for each figure, and fewer idle sessions")
    flags.add_argument("--only", nargs="+", choices=TABLES, default=list(TABLES), help="these tables")
    command.run(main, flags)
