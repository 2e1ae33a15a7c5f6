"""The table `streams` of bench.py: a queue beside mosquitto, the replay of a backlog, and the sink for PostgreSQL."""

import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import TYPE_CHECKING, Any

import command
import host
from bench_tables import PERSISTENT, Target, cpu, row
from command import markdown
from postgres import Postgres
from servers import Heronry, keep_nothing

if TYPE_CHECKING:
    from bench import Bench

QUEUE, BACKLOG, SINK = SERVERS = "mqtt-queue", "mqtt-backlog", "mqtt-sink"
STREAM = "all"
LIVE_PAIRS, LIVE_RATE = 10, 1000
CATCH_UP_SECONDS_MAX = 600


def measure(bench: "Bench", heronry: Path, name: str, scenario: str, accounts: int) -> dict[str, Any]:
    """Runs a scenario at a fresh server that has a stream."""
    with Heronry(heronry, host.free_ports(5), bench.server_cpu, mqtt=True) as server:
        server.start()
        server.create_accounts(accounts + 2 * LIVE_PAIRS, command.PASSWORD)
        keep_nothing(heronry, server.directory, server.arguments())
        order(server, f"stream add {STREAM} --topics {'#' if name == QUEUE else 'devices/#'}")
        target = f"--server 127.0.0.1:{server.port_mqtt} --pid {server.pid} --password-template {command.PASSWORD}"
        result = into_postgres(bench, server, f"{scenario} {target}") if name == SINK else bench.loadtest(f"{scenario} {target}")
        if name == BACKLOG:
            result |= replay(bench, target, accounts, sum(result["acknowledged"]))
        server.process.kill()
        return result


def order(server: Heronry, line: str) -> None:
    subprocess.run([server.binary, *line.split(), *server.arguments()], check=True, stdout=subprocess.DEVNULL)


def replay(bench: "Bench", target: str, first_free_account: int, records: int) -> dict[str, Any]:
    """One replay alone, for its rate and memory, and another beside live traffic."""
    def take(consumer: str) -> dict[str, Any]:
        return bench.loadtest(f"replay --queue {STREAM}/{consumer} --count {records} {target}")

    alone = take("first")
    seconds = alone["generator"]["wall_seconds"]
    live = f"mqtt --pairs {LIVE_PAIRS} --rate {LIVE_RATE} --first-user {first_free_account} --warm-up {seconds / 5} --duration {seconds / 2} {target}"
    quiet = bench.loadtest(live)
    with ThreadPoolExecutor() as threads:
        beside = threads.submit(bench.loadtest, live)
        take("second")
        return {"replay": alone, "quiet": quiet["latency"], "beside": beside.result()["latency"]}


def into_postgres(bench: "Bench", server: Heronry, scenario: str) -> dict[str, Any]:
    """With `lag_seconds`: from the last PUBACK to the last row."""
    with Postgres(host.free_ports(1), bench.generator_cpu) as postgres:
        order(server, f"sink add database --stream {STREAM} --to {postgres.url}")
        result, ended = bench.loadtest(scenario), time.monotonic()
        while (lag := time.monotonic() - ended) < CATCH_UP_SECONDS_MAX:
            if postgres.records() == sum(result["acknowledged"]):
                return {**result, "lag_seconds": lag}
        raise RuntimeError("the sink has not caught up")


def table(bench: "Bench") -> str:
    size = bench.size
    load = f"mqtt --wildcard --pairs {size.publishers} --qos 1 --stream {STREAM} {bench.timing}"
    queue, mosquitto = cpu(bench.result(QUEUE, load, size.publishers + 1)), cpu(bench.publishes(PERSISTENT))
    readings = f"readings --devices {size.publishers} --interval 0 --window 32"
    backlog = bench.result(BACKLOG, f"{readings} --duration 3600 --count {size.records}", size.publishers)
    sink = bench.result(SINK, f"{readings} --duration {2 * size.quiet}", size.publishers)

    def ratio(first: float, second: float) -> float | None:
        return first / second if second else None

    filled, replayed = backlog.get("readings_per_second"), backlog.get("replay", {})
    memory = replayed.get("server_bytes", [0])
    rows = [
        row("CPU per message into a stream and out by one consumer, µs", queue, Target(1.5, "mosquitto"), mosquitto=mosquitto),
        row(f"a backlog of {command.number(size.records)} is filled, records a second", filled),
        row("… and replayed, as a multiple of that", filled and ratio(replayed["records_per_second"], filled), Target(5, at_least=True)),
        row("… memory at its end over that after a tenth", ratio(memory[-1], memory[0])),
        row("… p99 of live messages over that without it", filled and ratio(backlog["beside"]["p99_us"], backlog["quiet"]["p99_us"]), Target(2)),
        row("… and less that, ms", filled and (backlog["beside"]["p99_us"] - backlog["quiet"]["p99_us"]) / 1000, Target(2)),
        row(f"into PostgreSQL at full speed for {2 * size.quiet:g} s, records a second", sink.get("readings_per_second")),
        row("… lag at the end, s", sink.get("lag_seconds")),
    ]
    return markdown([["", "Heronry", "mosquitto (Heronry's ratio)", "target"], *([*cells[:3], cells[4]] for cells in rows)])
