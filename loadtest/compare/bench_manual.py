"""The tables of docs/benchmarks.md: the figures that a user plans with, each with the spread of its rounds."""

from typing import TYPE_CHECKING, Any

from bench_tables import FAILED, PERSISTENT, cpu, latency
from command import Median, markdown, number

if TYPE_CHECKING:
    from bench import Bench


def cell(value: float | None) -> str:
    if value is None:
        return FAILED
    return f"{number(value)} ±{value.spread:.0%}" if isinstance(value, Median) and value.spread else number(value)


def costs(bench: "Bench") -> str:
    def messages(what: str, ours: str, *others: str, **load: Any) -> list[str]:
        return [what, *(cell(cpu(bench.messages(server, **load))) if server else "–" for server in (ours, *others))]

    def notifications(count: int) -> list[str]:
        ours, relay = (cell(cpu(bench.fanout(server, count), "notification")) for server in ("xmpp", "relay"))
        return [f"XMPP notification, 1 → {number(count)}", ours, "–", relay]

    def login(what: str, tls: str) -> list[str]:
        rate = bench.logins(tls).get("logins_per_server_cpu_second")
        return [what, cell(Median(1e6 / rate, getattr(rate, "spread", 0)) if rate else None), "–", "–"]

    few, qos1 = bench.size.subscribers[0], cell(cpu(bench.publishes(PERSISTENT)))
    return markdown([
        ["CPU, µs", "Heronry", "mosquitto", "bare relay"],
        messages("MQTT message, QoS 0", "mqtt", "mosquitto", "", pairs=bench.size.mqtt_pairs),
        *([what, cell(cpu(bench.publishes(server))), qos1, "–"]
          for what, server in zip(("… QoS 1", "… QoS 1, `keep = 0`"), bench.variants("mqtt"))),
        [f"… QoS 1, 1 → {number(few)}", *(cell(cpu(bench.fanout(server, few, "--qos 1"))) for server in ("mqtt", PERSISTENT)), "–"],
        messages("XMPP message", "xmpp", "", "relay"),
        messages("… TLS 1.3", "xmpp", "", "", tls="direct"),
        *map(notifications, bench.size.subscribers),
        ["XMPP publish, stored", cell(cpu(bench.publishes("xmpp"), "publish")), "–", "–"],
        login("XMPP login, SCRAM, TLS 1.3", "direct"),
    ])


def memory(bench: "Bench") -> str:
    def line(what: str, tls: str) -> list[str]:
        results = (bench.idle(server, tls) for server in ("mqtt", "xmpp", "mosquitto"))
        return [what, *(number(result["session_bytes"] / 1024) if result else FAILED for result in results)]
    return markdown([["idle connection, KiB", "Heronry, MQTT", "Heronry, XMPP", "mosquitto"], line("plain", "none"), line("TLS 1.3", "direct")])


def neighbours(bench: "Bench") -> str:
    def line(what: str, result: dict[str, Any], beside: str) -> list[str]:
        return [what, *(latency(result[case]) if result else FAILED for case in ("alone", beside))]
    pair = bench.bystander()
    return markdown([
        ["latency of others, p50 / p99, ms", "alone", "meanwhile"],
        line(f"a node notifies {number(bench.size.audience)} subscribers without pause", pair, "beside_fanout"),
        line(f"a device gets {number(bench.size.backlog)} stored messages", pair, "beside_backlog"),
        line("a tenant sends at its quota", bench.beside_tenant(0), "beside"),
    ])


def tables(bench: "Bench") -> str:
    return "\n\n".join(table(bench) for table in (costs, memory, neighbours))
