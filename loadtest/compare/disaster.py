#!/usr/bin/env python3
"""A whole cluster is lost, and its standby takes over: every reading that was acknowledged before the printed time, or after the
promotion, must be a row.

MQTT devices publish with QoS 1 through three nodes, whose sink writes to a real PostgreSQL and whose backup goes to an S3 server.
A standby of three nodes follows that. The first three get SIGKILL, their disks are deleted, and the standby is promoted.

Exit code 1: such a reading is missing, or one is there twice that was not waiting for its acknowledgement at the disaster.
"""

import argparse
import json
import os
import shutil
import signal
import subprocess
import time
from collections import Counter
from collections.abc import Iterable
from contextlib import ExitStack
from dataclasses import dataclass, fields
from datetime import datetime
from typing import NamedTuple

import command
import host
import s3
from cluster import CORES, MQTT_PORT, Cluster, say, until
from pipeline import PATIENCE_SECONDS, READINGS, has_no_lag
from postgres import Postgres


class Reading(NamedTuple):
    """A line of `heronry-loadtest readings --times`. Times are microseconds since 1970."""

    device: int
    number: int
    sent: int
    acknowledged: int


@dataclass
class Counts:
    """What a run ends with. The last three must be 0."""

    acknowledged: int = 0
    rows: int = 0
    lost_after_the_printed_time: int = 0
    unacknowledged_at_the_disaster: int = 0
    of_those_twice: int = 0
    missing: int = 0
    others_twice: int = 0
    never_acknowledged: int = 0


def count(readings: Iterable[Reading], rows: Iterable[tuple[int, int]], printed: float, ordered: float) -> Counts:
    """Compares readings with the rows (device, number). `ordered` is a time between the disaster and the promotion."""
    found = Counter(rows)
    counts = Counts(rows=found.total())
    for reading in readings:
        times, was_waiting = found.pop(reading[:2], 0), reading.sent <= ordered < reading.acknowledged
        may_be_lost = printed <= reading.acknowledged <= ordered
        counts.acknowledged += 1
        counts.unacknowledged_at_the_disaster += was_waiting
        counts.lost_after_the_printed_time += times == 0 and may_be_lost
        counts.missing += times == 0 and not may_be_lost
        counts.of_those_twice += times == 2 and was_waiting
        counts.others_twice += times > 1 + was_waiting
    counts.never_acknowledged = len(found)
    return counts


def tell(cluster: Cluster, line: str) -> str:
    """Runs a command aloud."""
    say(f"  heronry {line}")
    return str(cluster.nodes[1].tell(*line.split()))


def destroy(cluster: Cluster) -> float:
    """Kills all nodes at once and deletes their disks. Gives the time of that in microseconds."""
    for node in cluster.nodes.values():
        os.kill(node.pid, signal.SIGKILL)
    died = time.time() * 1e6
    cluster.kill()
    shutil.rmtree(cluster.directory)
    return died


def main(options: argparse.Namespace) -> bool:
    host.raise_open_files()
    with ExitStack() as running:
        say("PostgreSQL, an S3 server, a cluster of three nodes and its standby start.")
        postgres = running.enter_context(Postgres(host.free_ports(1)))
        settings = running.enter_context(s3.backup_store()) | {"gateway.secret": os.urandom(24).hex()} | dict(options.settings)
        original, standby = (running.enter_context(Cluster(options.bin / "heronry", edges=CORES, settings=settings, mqtt=True)) for _ in range(2))
        original.start()
        original.create_accounts(options.devices, command.PASSWORD)
        tell(original, "stream add readings --topics devices/#")
        tell(original, f"sink add database --stream readings --to {postgres.url}")
        until(PATIENCE_SECONDS, lambda: original.nodes[1].metric("heronry_backup_reach_timestamp_seconds"))
        standby.found()
        tell(standby, f"restore {s3.URL} --follow")
        standby.is_ready()

        say(f"{command.number(options.devices)} devices connect, and each publishes a reading every {options.interval:g} s with QoS 1.")
        first, *others = (f"{node.address}:{MQTT_PORT}" for site in (original, standby) for node in site.nodes.values())
        times = standby.directory / "times"
        line = (f"readings --devices {options.devices} --interval {options.interval} --duration 3600 --server {first} --also {','.join(others[:2])} "
                f"--standby {','.join(others[2:])} --mixed-firmware --password-template {command.PASSWORD} --times {times}")
        devices = running.enter_context(subprocess.Popen([options.bin / "heronry-loadtest", *line.split()], stdout=subprocess.DEVNULL))
        running.callback(devices.kill)

        def grows(readings: int) -> None:
            wanted = postgres.records() + readings * options.devices
            until(PATIENCE_SECONDS, lambda: devices.poll() is not None or postgres.records() >= wanted)

        grows(10)
        if options.planned:
            ordered = died = time.time() * 1e6
        else:
            say(f"kill -9 and rm -r: all three nodes, at {command.number(postgres.records())} rows")
            died = destroy(original)
            # The devices read the acknowledgements that were on their way.
            time.sleep(1)
            ordered = time.time() * 1e6
        promoted = json.loads(tell(standby, "cluster promote --json"))
        returned, printed = time.time() * 1e6, datetime.fromisoformat(promoted["reaches"]).timestamp() * 1e6
        say(f"  nothing is lost up to {promoted['reaches']}")
        grows(15)

        say("The devices stop, and wait for their last acknowledgements.")
        devices.send_signal(signal.SIGINT)
        if devices.wait() != 0:
            raise RuntimeError("the devices have given up")
        until(PATIENCE_SECONDS, lambda: has_no_lag(standby))
        readings = [Reading(*map(int, line.split())) for line in times.read_text().splitlines()]
        rows = [(int(device), int(number)) for device, number in postgres.query(READINGS)]

    stopped = max(ordered, printed)
    counts = count(readings, rows, float("inf") if options.planned else printed, stopped)
    back = {reading.device: reading.acknowledged for reading in reversed(readings) if reading.acknowledged > stopped}
    for field in fields(counts):
        print(f"{command.number(getattr(counts, field.name)):>10}  {field.name.replace('_', ' ')}")
    spans = {"from the printed time to the disaster": max(died - printed, 0), "for the command": returned - ordered,
             f"from the command until the last of {command.number(len(back))} devices had an acknowledgement": max(back.values()) - ordered}
    for name, micros in spans.items():
        print(f"{micros / 1e6:>8.1f} s  {name}")
    holds = not (counts.missing or counts.others_twice or counts.never_acknowledged)
    print("Every reading that was acknowledged before the printed time, or after the promotion, is a row." if holds else "The promise is broken.")
    return holds


if __name__ == "__main__":
    flags = command.parser(__doc__, writes=False)
    flags.add_argument("--devices", type=command.at_least(2), default=2000, help="(%(default)s)")
    flags.add_argument("--interval", type=command.above_zero, default=2, help="seconds between the readings of a device (%(default)s)")
    flags.add_argument("--planned", action="store_true", help="kill nothing: then no reading may be lost")
    command.add_settings(flags)
    command.run(main, flags)
