#!/usr/bin/env python3
"""From devices into PostgreSQL while everything between them is killed: every acknowledged reading must be exactly one row.

MQTT devices publish with QoS 1 through two edges into three cores. A sink in a process of its own writes their stream to a real
PostgreSQL. A core and an edge get SIGKILL together at the first messages. Then a core, an edge, the sink's process and PostgreSQL
each get it in turn. All are started again.

Most devices have clean sessions and reuse packet identifiers; some change their client identifiers, and some share an account.
The stream has --unique-by.

Exit code 1: a reading is missing, is there twice or out of its device's order, or a row is no acknowledged reading.
"""

import argparse
import json
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from dataclasses import astuple, dataclass

import command
import host
from cluster import ADMIN_PORT, MQTT_PORT, Cluster, say, until
from postgres import Postgres
from servers import keep_nothing

# How long any one step may take.
PATIENCE_SECONDS = 180
READINGS = "select split_part(topic, '/', 2), payload->>'number' from heronry_records order by id"


@dataclass(frozen=True)
class Counts:
    """What a run ends with. The last four must be 0."""

    acknowledged: int
    rows: int
    missing: int
    twice: int
    out_of_order: int
    never_acknowledged: int


def count(acknowledged: list[int], rows: Iterable[tuple[int, int]]) -> Counts:
    """Compares how many readings of each device were acknowledged with the rows (device, number), in the order of their ids."""
    seen: set[tuple[int, int]] = set()
    highest, total, out_of_order = [-1] * len(acknowledged), 0, 0
    for device, number in rows:
        total += 1
        out_of_order += (device, number) not in seen and number < highest[device]
        highest[device] = max(highest[device], number)
        seen.add((device, number))
    known = sum(number < acknowledged[device] for device, number in seen)
    return Counts(sum(acknowledged), total, sum(acknowledged) - known, total - len(seen), out_of_order, len(seen) - known)


class Sink:
    """`heronry sink run`, with the admin ports of all cores."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster

    def start(self) -> None:
        cluster = self.cluster
        brokers = ",".join(f"{cluster.nodes[core].address}:{ADMIN_PORT}" for core in cluster.cores)
        line = [cluster.binary, "sink", "run", "--set", f"sinks.broker={brokers}", "--set", f"admin.listen={cluster.network}.9:{ADMIN_PORT}"]
        with open(cluster.directory / "sink.log", "ab") as log:
            self.process = subprocess.Popen(line, cwd=cluster.directory, stdout=log, stderr=log)

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()


def start_devices(options: argparse.Namespace, cluster: Cluster) -> "subprocess.Popen[str]":
    first, second = (f"{cluster.nodes[edge].address}:{MQTT_PORT}" for edge in cluster.edges)
    line = (f"readings --devices {options.devices} --interval {options.interval} --duration 3600 --server {first} --also {second} "
            f"--mixed-firmware --password-template {command.PASSWORD} --json -")
    return subprocess.Popen([options.bin / "heronry-loadtest", *line.split()], stdout=subprocess.PIPE, text=True)


def has_no_lag(cluster: Cluster) -> bool:
    """Whether its sink has written all records."""
    sinks = cluster.nodes[1].ask("sink", "list", "--json")
    return bool(sinks) and sinks[0]["complete"] and sinks[0]["lag"] == 0


def main(options: argparse.Namespace) -> bool:
    host.raise_open_files()
    os.environ["HERONRY_ADMIN_TOKEN"] = os.urandom(24).hex()
    with ExitStack() as running:
        say("PostgreSQL, three cores, two edges and a process for sinks start.")
        postgres = running.enter_context(Postgres(host.free_ports(1)))
        cluster = running.enter_context(Cluster(options.bin / "heronry", settings={"sinks.run": "false"}, mqtt=True))
        cluster.start()
        cluster.create_accounts(options.devices, command.PASSWORD)
        keep_nothing(cluster.binary, cluster.directory, cluster.nodes[1].flags)
        for line in ("stream add readings --topics devices/# --unique-by /number", f"sink add database --stream readings --to {postgres.url}"):
            say(f"  heronry {line}")
            cluster.nodes[1].tell(*line.split())
        sink = Sink(cluster)
        sink.start()
        running.callback(sink.kill)

        say(f"{command.number(options.devices)} devices connect, and each publishes a reading every {options.interval:g} s with QoS 1.")
        devices = running.enter_context(start_devices(options, cluster))
        running.callback(devices.kill)

        def grows(figure: Callable[[], float]) -> None:
            """Waits for as much as three readings of each device."""
            wanted = figure() + 3 * options.devices
            until(PATIENCE_SECONDS, lambda: devices.poll() is not None or figure() >= wanted)
            if devices.poll() is not None:
                raise RuntimeError("the devices have given up")

        def received() -> float:
            edges = (cluster.nodes[edge] for edge in cluster.edges if cluster.alive(edge))
            return float(sum(edge.metric('heronry_mqtt_messages_total{direction="received"') for edge in edges))

        # In a pause of `until`, all devices might get past their first reading.
        while devices.poll() is None and received() == 0:
            time.sleep(0.01)
        core, edge = cluster.nodes[cluster.cores[-1]], cluster.nodes[cluster.edges[-1]]
        core.kill()
        edge.kill()
        say("kill -9: a core and an edge, at the first messages")
        grows(postgres.records)
        core.start()
        edge.start()
        until(PATIENCE_SECONDS, lambda: edge.serves() and core.ask("status", "--json"))
        grows(postgres.records)

        # The leader of the first shard also has the sink's lease.
        core, edge = cluster.nodes[cluster.leaders()[0][0] or 1], cluster.nodes[cluster.edges[0]]
        for name, victim in (("a core", core), ("an edge", edge), ("the sink's process", sink), ("PostgreSQL", postgres)):
            say(f"kill -9: {name}, at {command.number(postgres.records())} rows")
            victim.kill()
            grows(postgres.records if victim in (core, edge) else received)
            victim.start()
            until(PATIENCE_SECONDS, edge.serves)
            grows(postgres.records)

        say("The devices stop, and wait for their last acknowledgements.")
        devices.send_signal(signal.SIGINT)
        report, _ = devices.communicate()
        if devices.returncode != 0:
            raise RuntimeError("the devices have given up")
        result = json.loads(report)["result"]
        until(PATIENCE_SECONDS, lambda: has_no_lag(cluster))
        repeats = json.loads(cluster.nodes[1].tell("stream", "show", "readings", "--json"))["repeats"]
        counts = count(result["acknowledged"], ((int(device), int(number)) for device, number in postgres.query(READINGS)))

    names = ("connections lost", "readings sent again", "recognized by their key", "readings acknowledged", "rows", "missing", "twice",
             "out of their device's order", "never acknowledged")
    for name, value in zip(names, (result["reconnections"], result["repeats"], repeats, *astuple(counts)), strict=True):
        print(f"{command.number(value):>10}  {name}")
    holds = not any(astuple(counts)[2:])
    print("Every acknowledged reading is exactly one row, in its device's order." if holds else "The promise is broken.")
    return holds


if __name__ == "__main__":
    flags = command.parser(__doc__, writes=False)
    flags.add_argument("--devices", type=command.at_least(2), default=2000, help="(%(default)s)")
    flags.add_argument("--interval", type=float, default=2, help="seconds between the readings of a device (%(default)s)")
    command.run(main, flags)
