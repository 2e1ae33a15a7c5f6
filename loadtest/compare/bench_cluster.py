"""The tables `cluster` and `cluster-overload` of bench.py: what a message costs one core and three, and what three admit of too much."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import command
import runs
from bench_tables import FAILED, Target, cell, latency
from cluster import Cluster
from command import markdown, number
from servers import has_policies, keep_nothing

if TYPE_CHECKING:
    from bench import Bench

REPLICAS = 3
# By the rate: the most that three cores may cost, as a part of what they cost in the build of --old.
COST_TARGETS = {400: 1 / 3, 1500: 1 / 3, 6000: 1 / 2}
QUIET_RATE, QUIET_P50_MS_MAX = 400, 3
ADMITTED_PERCENT_MIN = 85


@dataclass(frozen=True)
class Rows:
    """What the tables have. `settings` are for the nodes of the new program alone."""

    cores: tuple[int, ...] = (1, REPLICAS)
    rates: tuple[int, ...] = tuple(COST_TARGETS)
    pairs: int = 600
    seconds: float = 3
    old: Path | None = None
    settings: dict[str, str] = field(default_factory=dict)


def programs(bench: "Bench") -> dict[str, Path]:
    return {"new": bench.heronry} | ({"old": bench.rows.old} if bench.rows.old else {})


def key(bench: "Bench", build: str, cores: int, load: object) -> str:
    return f"{cores} cores, {build} build of {bench.heronry}: {load}"


@contextmanager
def clusters(bench: "Bench", cores: int, edges: int, accounts: int) -> Iterator[dict[str, Cluster]]:
    """A cluster of each program, as shipped but for `limits.rate`. All run at once, so that their measurements can take turns.
    With no edges, the cores have both roles."""
    def start(cluster: Cluster) -> None:
        cluster.start()
        cluster.create_accounts(accounts, command.PASSWORD)

    with ExitStack() as running:
        found = {build: running.enter_context(Cluster(program, range(1, cores + 1), range(cores + 1, cores + edges + 1) or range(1, cores + 1), mqtt=True,
                                                      settings=bench.rows.settings if build == "new" else None))
                 for build, program in programs(bench).items()}
        # The data is thrown away, so nothing is shut down in order.
        for cluster in found.values():
            running.callback(cluster.kill)
        with ThreadPoolExecutor() as threads:
            list(threads.map(start, found.values()))
        yield found


def messages(bench: "Bench", cluster: Cluster, rate: int) -> dict[str, Any]:
    rows, cores, edges = bench.rows, cluster.of(cluster.cores), cluster.of(cluster.edges)
    # Each publisher's first message, which costs more, is in the warm-up.
    scenario = runs.pairs(edges, rows.pairs, rate, max(bench.size.warm_up, rows.pairs / rate), rows.seconds)
    with runs.Run([bench.programs / "heronry-loadtest"], cluster.directory / "load", scenario, *runs.watching(core=cores, edge=edges)) as run:
        run.release()
        run.wait("measure")
        before = runs.Usage.now(cores, edges)
        time.sleep(rows.seconds / 3)
        traffic = runs.Usage.now(cores, edges).per_second_since(before)
        outcome = run.outcome()
    totals = outcome["totals"]
    return traffic.cost(totals["delivered_per_second"]) | {
        "core_us": sum(runs.cpu_us(outcome, "core")), "edge_us": sum(runs.cpu_us(outcome, "edge")), "delivery": totals["delivery"],
        "delivered_per_second": totals["delivered_per_second"]}


def measure(bench: "Bench", cores: int) -> None:
    with clusters(bench, cores, 2, 2 * bench.rows.pairs) as running:
        for build, cluster in running.items():
            if has_policies(programs(bench)[build]):
                keep_nothing(cluster.binary, cluster.directory, cluster.nodes[1].flags)
        for _ in range(bench.size.rounds):
            for rate in bench.rows.rates:
                for build, cluster in running.items():
                    bench.add_round(key(bench, build, cores, rate), partial(messages, bench, cluster, rate))


def results(bench: "Bench", build: str, cores: int) -> dict[int, dict[str, Any]]:
    """By the rate."""
    if key(bench, build, cores, bench.rows.rates[0]) not in bench.results:
        measure(bench, cores)
    return {rate: bench.results[key(bench, build, cores, rate)] for rate in bench.rows.rates}


def carried(rate: int, result: dict[str, Any]) -> float:
    """The rate, or what was delivered of it if the machine fell behind."""
    return float(result["delivered_per_second"]) if result and result["delivered_per_second"] < 0.95 * rate else rate


def cost_cell(rate: int, result: dict[str, Any]) -> str:
    return cell(result.get("core_us")) + f" at only {number(carried(rate, result))} a second" * (carried(rate, result) < rate)


def latency_cell(rate: int, result: dict[str, Any], is_judged: bool) -> str:
    if not result:
        return FAILED
    verdict = Target(QUIET_P50_MS_MAX).judge(result["delivery"]["p50_us"] / 1000, {})
    return latency(result["delivery"]) + (f" (p50 {verdict})" if is_judged and rate == QUIET_RATE else "")


def ratio_cell(rate: int, new: dict[str, Any], old: dict[str, Any], is_judged: bool) -> str:
    if not (new and old):
        return FAILED
    ratio = new["core_us"] / old["core_us"]
    return f"{ratio:.2f}" + (f" ({Target(COST_TARGETS[rate]).judge(ratio, {})})" if is_judged and rate in COST_TARGETS else "")


def table(bench: "Bench") -> str:
    rows = bench.rows
    lines = [[f"MQTT QoS 1, {number(rows.pairs)} pairs, two edges", *(f"{number(rate)} a second" for rate in rows.rates)]]
    for cores in rows.cores:
        new, is_judged = results(bench, "new", cores), cores == REPLICAS
        lines += [[f"{cores} core{'s' * (cores > 1)}: their CPU for a message, µs", *(cost_cell(*each) for each in new.items())],
                  ["… that of the edges", *(cell(result.get("edge_us")) for result in new.values())],
                  ["… latency p50 / p99, ms", *(latency_cell(*each, is_judged) for each in new.items())]]
        if rows.old:
            old = results(bench, "old", cores)
            lines += [["… the older build: CPU of the cores", *(cost_cell(*each) for each in old.items())],
                      ["… its latency", *(latency_cell(*each, False) for each in old.items())],
                      ["… CPU over that of the older build", *(ratio_cell(rate, new[rate], old[rate], is_judged) for rate in rows.rates)]]
    return markdown(lines)


def of_three(bench: "Bench") -> dict[int, dict[str, Any]]:
    """The results of three cores by ascending rate, without those that have failed; none unless there are several."""
    found = results(bench, "new", REPLICAS) if REPLICAS in bench.rows.cores else {}
    found = {rate: result for rate, result in sorted(found.items()) if result}
    return found if len(found) > 1 else {}


def measurements(found: dict[int, dict[str, Any]]) -> dict[str, Any]:
    """`Load` of loadtest/src/plan/measurements.rs."""
    return {"source": f"make bench, {REPLICAS} cores on {command.this_machine()}",
            # Rates above the machine's capacity are delivered alike, and a curve must ascend.
            "core_us": sorted({round(result["delivered_per_second"] / REPLICAS, 1): round(result["core_us"], 1) for result in found.values()}.items()),
            "message": {name: round(found[max(found)][name], 1) for name in ("edge_us", "core_us", "network_bytes", "written_bytes")}}


def overloaded(bench: "Bench", cluster: Cluster) -> dict[str, Any]:
    size = bench.size
    result = bench.loadtest(
        f"overload --pairs {size.publishers} --warm-up {size.warm_up} --duration {size.overload} --mechanism SCRAM-SHA-1 "
        f"--server {cluster.of(cluster.edges)[0].listeners()[0]} --password-template {command.PASSWORD}", pinned=False)
    phases = {phase["name"]: phase for phase in result["phases"]}
    # Each of the two halves of the overload takes half of its duration.
    return {"capacity": result["capacity_per_second"], "missing": sum(phase["missing"] for phase in phases.values()),
            "latency": phases["overload"]["admitted"], "after": phases["after"]["admitted"], "bystander": phases["overload"]["bystander"],
            **{name: 100 * phases[name]["admitted"]["count"] / (result["capacity_per_second"] * size.overload / 2) for name in ("onset", "overload")}}


def overload_table(bench: "Bench") -> str:
    names = {build: key(bench, build, REPLICAS, "overload") for build in programs(bench)}
    if names["new"] not in bench.results:
        with clusters(bench, REPLICAS, 1, 2 * bench.size.publishers + 2) as running:
            for _ in range(bench.size.overload_rounds):
                for build, cluster in running.items():
                    bench.add_round(names[build], partial(overloaded, bench, cluster))

    def column(build: str) -> list[str]:
        head, result = "Heronry" if build == "new" else "the older build", bench.results[names[build]]
        if not result:
            return [head, *[FAILED] * 7]
        verdict = f" ({Target(ADMITTED_PERCENT_MIN, at_least=True).judge(result['overload'], {})})" if build == "new" else ""
        return [head, cell(result["capacity"]), cell(result["onset"]), cell(result["overload"]) + verdict, latency(result["latency"]),
                latency(result["bystander"]), latency(result["after"]), number(result["missing"])]

    what = ["stored publishes, three cores", "capacity, a second", "150 % offered: admitted at the onset, % of capacity", "… afterwards",
            "… their latency p50 / p99, ms", "… that of a bystander", "latency at 50 % again", "neither delivered nor refused"]
    return markdown(zip(what, *map(column, names)))
