#!/usr/bin/env python3
"""What a continuous backup costs, and how a restore grows with it. It wants the machine alone.

shipping: two clusters of three cores and an edge record the same readings at the same time, and one writes an encrypted backup to S3.
objects:  what a lone node writes in a second, under load and idle, with few shards and with many.
restore:  the time and the command's peak memory for backups of a lone node with ever more records.
"""

import argparse
import json
import os
import subprocess
import tempfile
import time
from contextlib import ExitStack

import command
import host
import s3
from cluster import MQTT_PORT, Cluster, until
from command import Table, number
from servers import keep_nothing

DEVICES = 1000


def recording(running: ExitStack, cluster: Cluster) -> Cluster:
    """Starts a cluster with accounts and a stream for their readings."""
    running.enter_context(cluster).start()
    cluster.create_accounts(DEVICES, command.PASSWORD)
    keep_nothing(cluster.binary, cluster.directory, cluster.nodes[1].flags)
    cluster.nodes[1].tell("stream", "add", "readings", "--topics", "devices/#", "--max-bytes", "unlimited")
    return cluster


def lone(options: argparse.Namespace, folder: str | None = None, shards: int = 16) -> Cluster:
    """One node, with a backup in the folder."""
    return Cluster(options.bin / "heronry", (1,), (1,), shards, {"backup.to": folder} if folder else {}, mqtt=True)


def devices(options: argparse.Namespace, running: ExitStack, cluster: Cluster, flags: str) -> "subprocess.Popen[bytes]":
    """Returns when they publish."""
    edge = cluster.nodes[cluster.edges[0]]
    line = f"readings --devices {DEVICES} --duration 3600 --server {edge.address}:{MQTT_PORT} --password-template {command.PASSWORD} {flags}"
    process = running.enter_context(subprocess.Popen([options.bin / "heronry-loadtest", *line.split()], stdout=subprocess.DEVNULL))
    running.callback(process.kill)
    until(120, lambda: edge.metric('heronry_mqtt_messages_total{direction="received"') > DEVICES)
    return process


def shipping(options: argparse.Namespace) -> Table:
    table = [["readings a second", "cores' CPU without a backup, % of a processor", "with one", "ratio"]]
    with ExitStack() as running:
        key = running.enter_context(tempfile.NamedTemporaryFile(buffering=0))
        key.write(os.urandom(32).hex().encode())
        backup = running.enter_context(s3.backup_store()) | {"backup.key_file": key.name}
        clusters = [recording(running, Cluster(options.bin / "heronry", edges=(4,), settings=it, mqtt=True)) for it in ({}, backup)]

        def used() -> list[float]:
            return [sum(core.cpu_seconds() for core in cluster.of(cluster.cores)) for cluster in clusters]

        for rate in (0, 100, 1000):
            with ExitStack() as load:
                for cluster in clusters if rate else []:
                    devices(options, load, cluster, f"--interval {DEVICES / rate}")
                time.sleep(5)
                before = used()
                time.sleep(options.seconds)
                plain, shipped = (100 * (after - then) / options.seconds for then, after in zip(before, used(), strict=True))
            table.append([number(value) for value in (rate, plain, shipped, shipped / plain)])
    return table


def objects(options: argparse.Namespace) -> Table:
    with ExitStack() as running:
        clusters = [recording(running, lone(options, running.enter_context(tempfile.TemporaryDirectory()), shards)) for shards in (4, 64)]

        def written(seconds: float) -> list[str]:
            before = [cluster.nodes[1].metric("heronry_backup_objects_total") for cluster in clusters]
            time.sleep(seconds)
            return [number((it.nodes[1].metric("heronry_backup_objects_total") - then) * 60 / seconds) for it, then in zip(clusters, before, strict=True)]

        time.sleep(10)
        idle = written(2 * options.seconds)
        for cluster in clusters:
            devices(options, running, cluster, "--interval 2")
        return [["objects a minute", "4 shards", "64 shards"], ["idle", *idle], ["500 readings a second", *written(options.seconds)]]


def restore(options: argparse.Namespace) -> Table:
    table = [["records", "seconds", "µs for each", "the command's memory, MiB"]]
    with ExitStack() as running:
        folder, before = running.enter_context(tempfile.TemporaryDirectory()), 0
        original = recording(running, lone(options, folder))
        for records in (options.records // 4, options.records // 2, options.records):
            devices(options, running, original, f"--interval 0 --count {records - before}").wait()
            before, ended = records, time.time()
            until(120, lambda: original.nodes[1].metric("heronry_backup_reach_timestamp_seconds") > ended)
            with lone(options) as new:
                new.start()
                began = time.monotonic()
                process = subprocess.Popen([new.binary, "restore", folder, *new.nodes[1].flags], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
                _, status, usage = os.wait4(process.pid, 0)
                took = time.monotonic() - began
                if status or json.loads(new.nodes[1].tell("stream", "show", "readings", "--json"))["records"] != records:
                    raise RuntimeError(f"{records} records were not restored")
            table.append([number(value) for value in (records, took, took * 1e6 / records, usage.ru_maxrss / 1024)])
    return table


PARTS = {part.__name__: part for part in (shipping, objects, restore)}


def main(options: argparse.Namespace) -> bool:
    host.raise_open_files()
    for name in options.only or PARTS:
        print(command.markdown(PARTS[name](options)), end="\n\n", flush=True)
    return True


if __name__ == "__main__":
    flags = command.parser(__doc__, writes=False)
    flags.add_argument("--only", choices=PARTS, action="append")
    flags.add_argument("--seconds", type=command.above_zero, default=30, help="of each measurement (%(default)s)")
    flags.add_argument("--records", type=command.at_least(8 * DEVICES), default=2_000_000, help="in the largest backup (%(default)s)")
    command.run(main, flags)
