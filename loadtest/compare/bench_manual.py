"""The figures of docs/benchmarks.md and of the README: those that a user plans with, without targets."""

from typing import TYPE_CHECKING, Any

import bench_fleet
from bench_tables import FAILED, PERSISTENT, cell, cpu, latency
from command import Median, markdown, number

if TYPE_CHECKING:
    from bench import Bench


def mqtt(bench: "Bench") -> str:
    size, shared = bench.size, bench.five_shared(PERSISTENT)
    rows = {
        f"QoS 1, {number(size.sensors)} devices into a shared subscription": (bench.five_shared("mqtt", has_rules=True), shared),
        "… without a policy, so with history": (bench.five_shared("mqtt"), shared),
        f"QoS 1, one publisher to {number(size.subscribers[0])} devices": [bench.fanout(it, size.subscribers[0], "--qos 1") for it in ("mqtt", PERSISTENT)],
        f"QoS 0, {number(size.mqtt_pairs)} pairs of devices": [bench.five_topics(it, 1) for it in ("mqtt", "mosquitto")],
        "… with eight messages in flight": [bench.five_topics(it, 8) for it in ("mqtt", "mosquitto")],
    }
    return markdown([["MQTT: CPU for a delivery, µs", "Heronry", "mosquitto"], *([what, *(cell(cpu(it)) for it in both)] for what, both in rows.items())])


def xmpp(bench: "Bench") -> str:
    logins, subscribers = bench.logins("direct").get("logins_per_server_cpu_second"), bench.size.subscribers[0]
    return markdown([
        ["XMPP: CPU, µs", "Heronry", "bare relay"],
        ["a stored publish", cell(cpu(bench.publishes("xmpp"), "publish")), "–"],
        ["a message", *(cell(cpu(bench.messages(it))) for it in ("xmpp", "relay"))],
        [f"a notification to each of {number(subscribers)}", *(cell(cpu(bench.fanout(it, subscribers), "notification")) for it in ("xmpp", "relay"))],
        ["a login with TLS 1.3", cell(Median(1e6 / logins, getattr(logins, "spread", 0)) if logins else None), "–"],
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
        line(f"a topic notifies {number(bench.size.audience)} subscribers without pause", pair, "beside_fanout"),
        line(f"a device gets {number(bench.size.backlog)} stored messages", pair, "beside_backlog"),
        line("a tenant sends at its quota", bench.beside_tenant(0), "beside"),
    ])


def tables(bench: "Bench") -> str:
    return "\n\n".join(["## A fleet at a cluster", bench_fleet.messages_table(bench), bench_fleet.failover_table(bench, is_judged=False),
                        "## One node", *(table(bench) for table in (mqtt, xmpp, memory, neighbours))])


def ratios(bench: "Bench") -> str:
    """For the README. No measurement may have failed."""
    size, cost = "session_bytes", "server_cpu_us_per_message"
    rows = {
        "memory for an idle device with TLS": bench.idle("mqtt", "direct")[size] / bench.idle("mosquitto", "direct")[size],
        "CPU for a message with QoS 0": bench.five_topics("mqtt", 1)[cost] / bench.five_topics("mosquitto", 1)[cost],
        "CPU for a message with QoS 1 and no history, which only Heronry has on disk when it acknowledges":
            bench.five_shared("mqtt", has_rules=True)[cost] / bench.five_shared(PERSISTENT)[cost],
    }
    return markdown([["one node takes", "times what mosquitto takes"], *([what, f"{ratio:.2g} ×"] for what, ratio in rows.items())])
