"""The tables of bench.py, with the project's targets. Asking `Bench` for a figure measures it."""

from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any

from command import Median, markdown, number

if TYPE_CHECKING:
    from bench import Bench

FAILED = "failed"
STORM_SECONDS_MAX = 8
# Over a shorter time, what the server takes without any session varies by more than the target.
IDLE_US_MAX, IDLE_WATCH_SECONDS_MIN = 0.05, 30
LOGINS_MIN, TLS_LOGINS_MIN, NOTIFICATION_US_MAX, PUBLISH_US_MAX = 5000, 1700, (14, 12), 100
# What a message with window 1 costs mosquitto on the machine for which those four were set, µs.
REFERENCE_MESSAGE_US = 25.9


@dataclass(frozen=True)
class Target:
    """A bound in the row's unit, or as a multiple of another server's figure."""

    bound: float
    of: str | None = None
    at_least: bool = False

    def judge(self, ours: float | None, others: dict[str, float | None]) -> str:
        text = f"{'≥' if self.at_least else '≤'} {number(self.bound)}" + (f" × {self.of}" if self.of else "")
        unit = others[self.of] if self.of else 1
        if ours is None or unit is None:
            return text
        met = ours >= self.bound * unit if self.at_least else ours <= self.bound * unit
        return f"{text}: {'met' if met else '**missed**'}"


Rows = Iterator[list[str]]
# By default, and with `keep = 0`.
QOS1_TARGETS = Target(2.5, "mosquitto"), Target(1.5, "mosquitto")
PERSISTENT = "mosquitto-persistent"


def row(what: str, ours: float | None, *targets: Target, **others: float | None) -> list[str]:
    """Heronry's figure, mosquitto's and the relay's or RabbitMQ's with Heronry's ratio to each, and the targets."""
    def beside(name: str) -> str:
        if name not in others:
            return "–"
        theirs = others[name]
        if theirs is None:
            return FAILED
        return number(theirs) + (f" ({ours / theirs:.2f} ×)" if ours is not None and min(ours, theirs) > 0 else "")
    verdicts = "; ".join(target.judge(ours, others) for target in targets)
    return [what, FAILED if ours is None else number(ours), beside("mosquitto"), beside("rabbitmq" if "rabbitmq" in others else "relay"), verdicts]


def cell(value: float | None) -> str:
    if value is None:
        return FAILED
    return f"{number(value)} ±{value.spread:.0%}" if isinstance(value, Median) and value.spread else number(value)


def comparison(rows: list[list[str]], third: str = "bare relay") -> str:
    return markdown([["", "Heronry", "mosquitto (Heronry's ratio)", f"{third} (Heronry's ratio)", "target"], *rows])


def cpu(result: dict[str, Any], per: str = "message") -> float | None:
    return result.get(f"server_cpu_us_per_{per}")


def message_row(bench: "Bench", server: str, what: str, *targets: Target, flags: str = "", tls: str = "none", pairs: int = 0) -> list[str]:
    beside = ["mosquitto", "relay"] if tls == "none" else ["mosquitto"]
    others = {other: cpu(bench.messages(other, flags, tls, pairs)) for other in beside}
    return row(what, cpu(bench.messages(server, flags, tls, pairs)), *targets, **others)


def memory_row(bench: "Bench", server: str, what: str, target: Target, tls: str = "none") -> list[str]:
    ours, theirs = (result["session_bytes"] / 1024 if result else None for result in (bench.idle(server, tls), bench.idle("mosquitto", tls)))
    return row(what, ours, target, mosquitto=theirs)


def idle_cpu_row(bench: "Bench") -> list[str]:
    ours, theirs = (bench.idle(server).get("cpu_us_per_session_and_second") for server in ("xmpp", "mosquitto"))
    *cells, verdict = row("CPU of an idle session each second, µs", ours, Target(IDLE_US_MAX), mosquitto=theirs)
    return [*cells, verdict if bench.size.watch >= IDLE_WATCH_SECONDS_MIN else f"≤ {IDLE_US_MAX}: too short a run to tell"]


def costs(bench: "Bench") -> str:
    def logins(tls: str, at_once: int = 32) -> float | None:
        return bench.logins(tls, at_once).get("logins_per_server_cpu_second")

    mosquitto, rate = Target(1, "mosquitto"), bench.half_rate
    return comparison([
        message_row(bench, "xmpp", "CPU per 1:1 message, window 1, µs", mosquitto, Target(1.5, "relay")),
        message_row(bench, "xmpp", "… window 8", Target(4, "relay"), flags="--window 8"),
        message_row(bench, "xmpp", "… TLS 1.3", mosquitto, tls="direct"),
        message_row(bench, "xmpp", f"… at half load, {number(rate)} a second", mosquitto, flags=f"--rate {rate}"),
        idle_cpu_row(bench),
        memory_row(bench, "xmpp", "memory per idle session, KiB", Target(1.2)),
        memory_row(bench, "xmpp", "… TLS 1.3", Target(4), "direct"),
        row("logins per CPU second, SCRAM", logins("none"), Target(LOGINS_MIN, at_least=True)),
        row("… TLS 1.3", logins("direct"), Target(TLS_LOGINS_MIN, at_least=True)),
        row("… without TLS, 512 at once instead of 32", logins("none", 512)),
        *(row(f"CPU per notification, 1 → {number(count)}, µs", cpu(bench.fanout("xmpp", count), "notification"), Target(bound),
              Target(1.4, "relay"),
              mosquitto=cpu(bench.fanout("mosquitto", count)), relay=cpu(bench.fanout("relay", count), "notification"))
          for count, bound in zip(bench.size.subscribers, NOTIFICATION_US_MAX)),
        row("CPU per persisted publish, fsynced, µs", cpu(bench.publishes("xmpp"), "publish"), Target(PUBLISH_US_MAX)),
    ]) + f"\n\n{scaled_costs(bench)}"


def scaled_costs(bench: "Bench") -> str:
    """The costs whose targets are times, in a unit that grows and shrinks with the machine."""
    unit = cpu(bench.messages("mosquitto"))

    def login(tls: str) -> float | None:
        logins = bench.logins(tls).get("logins_per_server_cpu_second")
        return 1e6 / logins if logins else None

    return markdown([
        ["CPU in messages of mosquitto, window 1", "Heronry", "bare relay", "target"],
        scaled_row("login, SCRAM", unit, 1e6 / LOGINS_MIN, login("none")),
        scaled_row("… TLS 1.3", unit, 1e6 / TLS_LOGINS_MIN, login("direct")),
        *(scaled_row(f"notification, 1 → {number(count)}", unit, bound,
                     cpu(bench.fanout("xmpp", count), "notification"), cpu(bench.fanout("relay", count), "notification"))
          for count, bound in zip(bench.size.subscribers, NOTIFICATION_US_MAX)),
        scaled_row("persisted publish", unit, PUBLISH_US_MAX, cpu(bench.publishes("xmpp"), "publish")),
    ])


def scaled_row(what: str, unit_us: float | None, bound_us: float, ours_us: float | None, relay_us: float | None = None) -> list[str]:
    """Costs in messages of this run's mosquitto, and the bound in those of the machine for which it was set."""
    ours, relay = (cost / unit_us if cost is not None and unit_us else None for cost in (ours_us, relay_us))
    return [what, FAILED if ours is None else number(ours), "–" if relay is None else number(relay),
            Target(bound_us / REFERENCE_MESSAGE_US).judge(ours, {})]


def mqtt(bench: "Bench", only: Collection[str] = ()) -> str:
    """All rows, or those of `MQTT_ROWS` with these names."""
    tables = []
    for named, third in (QOS0_ROWS, "bare relay"), (QOS1_ROWS, "RabbitMQ, quorum queues"):
        if rows := [cells for name, make in named.items() if name in only or not only for cells in make(bench)]:
            tables.append(comparison(rows, third))
    return "\n\n".join(tables)


def qos0_pairs(bench: "Bench", window: int, bound: float) -> Rows:
    pairs = bench.size.mqtt_pairs
    what = f"CPU per QoS 0 message, {pairs} pairs, window {window}, µs"
    yield message_row(bench, "mqtt", what, Target(bound, "mosquitto"), flags=f"--window {window}", pairs=pairs)


def qos0_five(bench: "Bench", window: int, bound: float) -> Rows:
    ours, theirs = (cpu(bench.five_topics(server, window)) for server in ("mqtt", "mosquitto"))
    what = f"CPU per QoS 0 message, {bench.size.mqtt_pairs} pairs with five topics, rules, window {window}, µs"
    yield row(what, ours, Target(bound, "mosquitto"), mosquitto=theirs)


def qos0_fan_in(bench: "Bench") -> Rows:
    sensors, rate = bench.size.sensors, 10 * bench.size.sensors
    ours, theirs = (cpu(bench.fan_in(server, f"--rate {rate}")) for server in ("mqtt", "mosquitto"))
    what = f"CPU per QoS 0 message, {number(sensors)} publishers into one `#`, {number(rate)} a second, µs"
    yield row(what, ours, Target(1, "mosquitto"), mosquitto=theirs)


def mqtt_memory(bench: "Bench") -> Rows:
    yield memory_row(bench, "mqtt", "memory per idle connection, KiB", Target(1.2))
    yield memory_row(bench, "mqtt", "… TLS 1.3", Target(0.5, "mosquitto"), "direct")


def variants(bench: "Bench", what: str, figure: Callable[[str], float | None], targets: tuple[Target, Target], server: str = "mqtt",
             **others: float | None) -> Rows:
    """A row for the defaults and one for `keep = 0`, each with its target."""
    for variant, name, target in zip(bench.variants(server), (what, "… with `keep = 0`"), targets):
        yield row(name, figure(variant), target, **others)


def qos1_pairs(bench: "Bench") -> Rows:
    def rate(server: str) -> float | None:
        return bench.publishes(server).get("messages_per_second")

    def cost(server: str) -> float | None:
        return cpu(bench.publishes(server))

    rabbitmq = ["rabbitmq"] if bench.rabbitmq else []
    what = f"CPU per QoS 1 message, {bench.size.publishers} pairs, µs"
    yield from variants(bench, what, cost, QOS1_TARGETS, "mqtt", mosquitto=cost(PERSISTENT), **{other: cost(other) for other in rabbitmq})
    yield row("their messages a second, by default; mosquitto saves every 30 min", rate("mqtt"), mosquitto=rate(PERSISTENT),
              **{other: rate(other) for other in rabbitmq})
    yield row("… mosquitto saves after every change", rate("mqtt"), mosquitto=rate("mosquitto-saving"))


def qos1_shared(bench: "Bench") -> Rows:
    def cost(server: str) -> float | None:
        return cpu(bench.fan_in(server, "--qos 1 --shared", subscribers=4))
    what = f"CPU per QoS 1 message, {number(bench.size.sensors)} publishers into a shared subscription of 4, µs"
    return variants(bench, what, cost, QOS1_TARGETS, mosquitto=cost(PERSISTENT))


def qos1_five(bench: "Bench") -> Rows:
    theirs = cpu(bench.five_shared(PERSISTENT))
    what = f"CPU per QoS 1 message, {number(bench.size.sensors)} publishers with five topics into a shared subscription of 4, µs"
    yield row(what, cpu(bench.five_shared("mqtt")), Target(3, "mosquitto"), mosquitto=theirs)
    yield row("… with rules and `keep = 0`", cpu(bench.five_shared("mqtt", has_rules=True)), Target(1.7, "mosquitto"), mosquitto=theirs)


def qos1_fanout(bench: "Bench") -> Rows:
    def cost(server: str) -> float | None:
        return cpu(bench.fanout(server, subscribers, "--qos 1"))
    subscribers, target = bench.size.subscribers[0], Target(1, "mosquitto")
    return variants(bench, f"CPU per QoS 1 delivery, 1 → {number(subscribers)}, µs", cost, (target, target), mosquitto=cost(PERSISTENT))


def log_entries(bench: "Bench") -> Rows:
    def entries(server: str) -> float | None:
        return bench.log_entries(server).get("entries_per_message")
    return variants(bench, "log entries per QoS 1 message, three quiet cores", entries, (Target(2.3), Target(1.3)), "mqtt-cluster")


def bridge(bench: "Bench", qos: int) -> Rows:
    def ratio(server: str) -> float | None:
        one, many = (bench.bridge(server, qos, count).get("messages_per_second") for count in (1, topics))
        return many / one if one and many else None
    topics, target = bench.size.bridge_topics, Target(0.5, at_least=True)
    what = f"rate of a bridge to {number(topics)} topics over that to one, QoS {qos}"
    if qos == 0:
        yield row(what, ratio("mqtt"), target, mosquitto=ratio("mosquitto"))
    else:
        yield from variants(bench, what, ratio, (target, target), mosquitto=ratio(PERSISTENT))


QOS0_ROWS: dict[str, Callable[["Bench"], Rows]] = {
    "qos0-pairs": partial(qos0_pairs, window=1, bound=0.9), "qos0-window": partial(qos0_pairs, window=8, bound=0.25),
    "qos0-five": partial(qos0_five, window=1, bound=1), "qos0-five-window": partial(qos0_five, window=8, bound=0.35),
    "qos0-fan-in": qos0_fan_in, "qos0-bridge": partial(bridge, qos=0), "mqtt-memory": mqtt_memory,
}
QOS1_ROWS: dict[str, Callable[["Bench"], Rows]] = {
    "qos1-pairs": qos1_pairs, "qos1-shared": qos1_shared, "qos1-five": qos1_five, "qos1-fan-out": qos1_fanout,
    "qos1-bridge": partial(bridge, qos=1), "log-entries": log_entries,
}
MQTT_ROWS = [*QOS0_ROWS, *QOS1_ROWS]


def latency(summary: dict[str, int], unit_us: float = 1000) -> str:
    return f"{number(summary['p50_us'] / unit_us)} / {number(summary['p99_us'] / unit_us)}"


def overload(bench: "Bench") -> str:
    return f"As shipped:\n\n{phases(bench.overload())}\n\nWith early shedding:\n\n{phases(bench.overload('xmpp-early'))}"


def phases(result: dict[str, Any]) -> str:
    if not result:
        return FAILED
    head = [f"load, of {number(result['capacity_per_second'])} publishes a second", "admitted", "refused with `wait`", "missing",
            "admitted p50 / p99, ms", "bystander p50 / p99, ms", "peak memory, MiB"]
    capacity = ["closed loop, 100 %", number(result["at_capacity"]["count"]), "–", "–", latency(result["at_capacity"]), "–", "–"]
    return markdown([head, capacity] + [[
        f"{phase['name']}, {phase['percent']} %", number(phase["admitted"]["count"]), number(phase["refused"]), number(phase["missing"]),
        latency(phase["admitted"]),
        latency(phase["bystander"]) + (f", {phase['bystander_refused']} refused" if phase["bystander_refused"] else ""),
        number(phase["server_peak_bytes"] / 2**20)] for phase in result["phases"]])


def tenants(bench: "Bench") -> str:
    def line(qos: int) -> list[str]:
        result = bench.beside_tenant(qos)
        if not result:
            return [f"QoS {qos}", *[FAILED] * 4]
        ratio = result["beside"]["p99_us"] / result["alone"]["p99_us"]
        return [f"QoS {qos}", latency(result["alone"]), latency(result["beside"]), f"{ratio:.2f} ({Target(2).judge(ratio, {})})",
                f"{number(result['tenant_rate'])} of {number(result['quota'])}"]
    head = ["messages of the other domain", "alone: p50 / p99, ms", "beside the tenant", "ratio of p99", "the tenant's messages a second"]
    return markdown([head, line(0), line(1)])


def bystander(bench: "Bench") -> str:
    result = bench.bystander()
    if not result:
        return FAILED

    def line(what: str, case: str) -> list[str]:
        ratio = result[case]["p99_us"] / result["alone"]["p99_us"]
        return [what, latency(result["alone"]), latency(result[case]), f"{ratio:.2f} ({Target(2).judge(ratio, {})})"]
    return markdown([["a quiet pair beside", "alone: p50 / p99, ms", "beside it", "ratio of p99"],
                     line(f"{number(result['subscribers'])} subscribers", "beside_fanout"),
                     line(f"a backlog of {number(result['backlog'])}", "beside_backlog")])


def storm(bench: "Bench") -> str:
    result = bench.storm()
    if not result:
        return FAILED
    seconds = result["back_seconds"] if result["back"] == result["sessions"] else float("inf")
    return markdown([
        [f"{number(result['sessions'])} devices", "measured"],
        ["until all are back, s", f"{number(seconds)} ({Target(STORM_SECONDS_MAX).judge(seconds, {})})"],
        ["… p50 / p99, s", latency(result["until_back"], 1e6)],
        ["sessions resumed", number(result["resumed"])],
        ["CPU of the server / of the generator, s", f"{number(result['server']['cpu_seconds'])} / {number(result['generator']['cpu_seconds'])}"],
        ["memory before / at most, MiB", f"{number(result['server_bytes_before'] / 2**20)} / {number(result['server_peak_bytes'] / 2**20)}"],
        ["devices told to come later / failed attempts", f"{number(result['put_off'])} / {number(sum(result['errors'].values()))}"],
    ])
