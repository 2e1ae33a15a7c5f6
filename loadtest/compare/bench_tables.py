"""The tables of bench.py, with the project's targets. Asking `Bench` for a figure measures it."""

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from command import markdown, number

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


def row(what: str, ours: float | None, *targets: Target, **others: float | None) -> list[str]:
    """Heronry's figure, mosquitto's and the relay's with Heronry's ratio to each, and the targets."""
    def beside(name: str) -> str:
        if name not in others:
            return "–"
        theirs = others[name]
        if theirs is None:
            return FAILED
        return number(theirs) + (f" ({ours / theirs:.2f} ×)" if ours is not None and min(ours, theirs) > 0 else "")
    verdicts = "; ".join(target.judge(ours, others) for target in targets)
    return [what, FAILED if ours is None else number(ours), beside("mosquitto"), beside("relay"), verdicts]


def comparison(rows: list[list[str]]) -> str:
    return markdown([["", "Heronry", "mosquitto (Heronry's ratio)", "bare relay (Heronry's ratio)", "target"], *rows])


def cpu(result: dict[str, Any], per: str = "message") -> float | None:
    return result.get(f"server_cpu_us_per_{per}")


def message_row(bench: "Bench", server: str, what: str, *targets: Target, flags: str = "", tls: str = "none") -> list[str]:
    others = {other: cpu(bench.messages(other, flags, tls)) for other in (["mosquitto", "relay"] if tls == "none" else ["mosquitto"])}
    return row(what, cpu(bench.messages(server, flags, tls)), *targets, **others)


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


def mqtt(bench: "Bench") -> str:
    def rate(server: str) -> float | None:
        return bench.publishes(server).get("messages_per_second")

    return comparison([
        message_row(bench, "mqtt", "CPU per QoS 0 message, window 1, µs", Target(1.5, "mosquitto")),
        message_row(bench, "mqtt", "… window 8", Target(1.5, "mosquitto"), flags="--window 8"),
        memory_row(bench, "mqtt", "memory per idle connection, KiB", Target(1.2)),
        memory_row(bench, "mqtt", "… TLS 1.3", Target(0.5, "mosquitto"), "direct"),
        row("durable QoS 1 publishes a second; mosquitto saves every 30 min", rate("mqtt"), mosquitto=rate("mosquitto-persistent")),
        row("… mosquitto saves after every change", rate("mqtt"), mosquitto=rate("mosquitto-saving")),
    ])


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
