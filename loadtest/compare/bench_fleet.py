"""The tables `fleet`, `stanzas` and `failover` of bench.py: three nodes under the load of real devices, and the death of one."""

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import bench_cluster
import command
import failover_fleet
import runs
from bench_cluster import REPLICAS
from bench_tables import FAILED, Target, cell, latency
from cluster import MQTT_PORT, Cluster, Node, shard_of
from command import markdown, number
from servers import FLEET_RULES, keep_nothing

if TYPE_CHECKING:
    from bench import Bench

# Messages a second; 0 stands for all that the cluster carries.
RATES = 400, 1500, 0
COST_TARGET, WAIT_TARGET = Target(0.6), Target(1.5)


def readers_node(bench: "Bench", cluster: Cluster) -> Node:
    """A node that does not lead the reader's shard, as two of three do not. At the leader each message would need three frames fewer,
    so the clusters of two builds would differ by where their leaders happen to be."""
    leader = cluster.leaders()[0][shard_of(f"u{bench.size.publishers}@localhost")]
    others: list[Node] = [node for node in cluster.of(cluster.cores) if node.number != leader]
    return others[0]


def messages(bench: "Bench", cluster: Cluster, rate: int) -> dict[str, Any]:
    if not rate:
        return saturated(bench, cluster)
    publishers = bench.size.publishers
    groups = {"devices": {"server": "nodes", "count": publishers, "publish": {"topic": "fleet/u{n}/{thing}", "things": 5, "rate": float(rate), "qos": 1}},
              "reader": {"server": "one", "first": publishers, "subscribe": {"topic": "fleet/#"}}}
    servers = {"nodes": runs.server(cluster.of(cluster.cores)), "one": runs.server([readers_node(bench, cluster)])}
    return cost(bench, cluster, servers, groups, 5 * publishers / rate)


def stanzas(bench: "Bench", cluster: Cluster, rate: int) -> dict[str, Any]:
    pair = {"count": bench.size.publishers // 2, "session": "persistent"}
    groups = {"senders": pair | {"publish": {"to": "receivers", "rate": float(rate)}}, "receivers": pair | {"user": f"u{{n+{pair['count']}}}"}}
    return cost(bench, cluster, {"nodes": runs.server(cluster.of(cluster.cores), "xmpp")}, groups, bench.size.publishers / rate)


def cost(bench: "Bench", cluster: Cluster, servers: runs.Scenario, groups: runs.Scenario, warm_up: float) -> dict[str, Any]:
    nodes = cluster.of(cluster.cores)
    scenario: runs.Scenario = {
        "name": "fleet", "warmup": runs.duration(max(bench.size.warm_up, warm_up)), "duration": runs.duration(bench.rows.seconds), "drain": "60s",
        "servers": servers, "thresholds": {"disconnects": 0, "delivered_per_second": "> 0"}, "groups": groups}
    with runs.Run([bench.programs / "heronry-loadtest"], cluster.directory / "load", scenario, *runs.watching(node=nodes)) as run:
        run.release()
        outcome = run.outcome()
    return {"cpu_us": sum(runs.cpu_us(outcome, "node")), "delivery": outcome["totals"]["delivery"]}


def saturated(bench: "Bench", cluster: Cluster) -> dict[str, Any]:
    """All clients are at one node. The CPU of the others is its figure for a message, by their shares of the whole run."""
    node, before = readers_node(bench, cluster), cluster.cpu_seconds()
    result = bench.loadtest(
        f"mqtt --qos 1 --wildcard --by-name --topics 5 --pairs {bench.size.publishers} --warm-up {bench.size.warm_up} --duration {bench.rows.seconds} "
        f"--server {node.address}:{MQTT_PORT} --pid {node.pid} --password-template {command.PASSWORD}", pinned=False)
    used = {core: seconds - before[core] for core, seconds in cluster.cpu_seconds().items()}
    return {"cpu_us": result["server_cpu_us_per_message"] * sum(used.values()) / used[node.number], "delivery": result["latency"]}


def messages_table(bench: "Bench") -> str:
    return table(bench, f"{number(bench.size.publishers)} devices with five topics", messages, RATES, COST_TARGET)


def stanzas_table(bench: "Bench") -> str:
    return table(bench, f"{number(bench.size.publishers // 2)} XMPP pairs with resumption", stanzas, tuple(filter(None, RATES)), None)


def table(bench: "Bench", title: str, load: Callable[["Bench", Cluster, int], dict[str, Any]], rates: tuple[int, ...], target: Target | None) -> str:
    def key(build: str, rate: int) -> str:
        return bench_cluster.key(bench, build, REPLICAS, f"{title} at {rate}")

    def ratio_cell(new: dict[str, Any], old: dict[str, Any]) -> str:
        if not (new and old):
            return FAILED
        ratio = new["cpu_us"] / old["cpu_us"]
        return f"{ratio:.2f}" + (f" ({target.judge(ratio, {})})" if target else "")

    if key("new", rates[0]) not in bench.results:
        with bench_cluster.clusters(bench, REPLICAS, 0, bench.size.publishers + 1) as running:
            for cluster in running.values() if load is messages else ():
                keep_nothing(cluster.binary, cluster.directory, cluster.nodes[1].flags, rules=FLEET_RULES)
            # The last load leaves a persistent session, whose filter no later one matches.
            for rate in bench.size.rounds * rates:
                for build, cluster in running.items():
                    bench.add_round(key(build, rate), partial(load, bench, cluster, rate))
    results = {build: [bench.results[key(build, rate)] for rate in rates] for build in bench_cluster.programs(bench)}
    lines = [[f"three nodes, {title}", *(f"{number(rate)} a second" if rate else "saturated" for rate in rates)]]
    for build, found in results.items():
        lines += [["CPU for a message, µs" if build == "new" else "the older build: CPU", *(cell(result.get("cpu_us")) for result in found)],
                  ["… latency p50 / p99, ms", *(latency(result["delivery"]) if result else FAILED for result in found)]]
    if "old" in results:
        lines += [["CPU over that of the older build", *map(ratio_cell, results["new"], results["old"])]]
    return markdown(lines)


def failover(bench: "Bench", program: Path, settings: dict[str, str]) -> dict[str, Any]:
    with failover_fleet.fleet(program, bench.programs / "heronry-loadtest", bench.size.devices, ("mqtt",), settings) as fleet:
        return fleet.login | {"wait_seconds": failover_fleet.kill(fleet)}


def failover_table(bench: "Bench", is_judged: bool = True) -> str:
    def column(build: str, program: Path) -> list[str]:
        name = bench_cluster.key(bench, build, REPLICAS, "failover")
        if name not in bench.results:
            bench.add_round(name, partial(failover, bench, program, bench.rows.settings if build == "new" else {}))
        head, result = "Heronry" if build == "new" else "the older build", bench.results[name]
        if not result:
            return [head, FAILED, FAILED]
        verdict = f" ({WAIT_TARGET.judge(result['wait_seconds'], {})})" * (is_judged and build == "new")
        return [head, number(result["wait_seconds"]) + verdict, f"{number(result['core_us'])} + {number(result['edge_us'])}"]

    what = [f"three cores, {number(bench.size.devices)} devices", "longest wait after a core is killed, s",
            "CPU for a first login and subscription, cores + edges, µs"]
    return markdown(zip(what, *(column(*each) for each in bench_cluster.programs(bench).items())))
