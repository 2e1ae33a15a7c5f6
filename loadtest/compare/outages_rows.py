"""The verdicts of outages.py: from what was seen during a fault to a row of its table."""

from collections import Counter
from dataclasses import dataclass, field
from typing import Any

from command import Table, number

# The cores are to get this part of the CPU time that they were using. With more than the second, the limit has not held.
LIMITED_TO, LIMITED_TO_AT_MOST = 0.5, 0.65
# Two kills of the same program differ by so many seconds, depending on when it has last answered a ping.
KILL_NOISE_SECONDS = 0.1
# A host that is idle for less than this share of the time is saturated.
IDLE_MIN = 0.1
# Counts of the load tool that a fault must not raise.
FORBIDDEN = {"refused": "messages were refused", "sessions_lost": "sessions were lost", "wills": "wills were published"}
# The same for what is known only at the end. Every session is persistent, so no message may be dropped.
LOSSES = {"lost": "acknowledged messages were lost", "dropped": "messages were lost with their sessions", "out_of_order": "messages came out of order",
          "unacknowledged": "messages were never answered", "unsent": "messages were never sent"}


@dataclass
class Seen:
    """What has happened since the row before."""

    # The load tool's counts, of the devices and of the probes.
    devices: Counter[str]
    probes: Counter[str]
    # The connections that the living edges have closed, by protocol and cause.
    closes: dict[str, int]
    # The longest wait of a probe for an acknowledgement or a delivery.
    wait: float
    # Seconds from the end of the fault until all devices were connected and no message was waiting; None if that did not come about.
    calm_after: float | None

    def count(self, name: str) -> int:
        return self.devices[name] + self.probes[name]


@dataclass
class Row:
    name: str
    measured: list[str] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    closes: dict[str, int] = field(default_factory=dict)
    # What is said instead of "passed" if something could not be judged.
    reservation: str = ""

    def require(self, holds: bool, failure: str) -> "Row":
        self.failures += [] if holds else [failure]
        return self

    def result(self) -> str:
        return f"**failed**: {'; '.join(self.failures)}" if self.failures else self.reservation or "passed"


def undisturbed(name: str, seen: Seen, sockets: int = 0, may_have_wills: bool = False) -> Row:
    """No error, no will, and no closed connection but the `sockets` of killed edges."""
    row = Row(name, [f"longest wait {number(seen.wait)} s"], closes=seen.closes)
    row.measured += [] if seen.calm_after is None else [f"no backlog after {number(seen.calm_after)} s"]
    row.require(min(seen.devices["delivered"], seen.probes["delivered"]) > 0, "devices or probes got no message, so nothing was measured")
    row.require(seen.calm_after is not None, "devices stayed away, or the backlog did not drain")
    closed = max(seen.count("disconnects") - sockets, sum(seen.closes.values()))
    row.require(closed == 0, f"{number(closed)} connections were closed")
    for count, what in FORBIDDEN.items():
        row.require(seen.count(count) == 0 or (count == "wills" and may_have_wills), f"{number(seen.count(count))} {what}")
    return row


def without_fault(name: str, seen: Seen, idle: float) -> Row:
    """The survivors of a kill have more work than before, so the waits of a saturated host say little about the cluster."""
    row = undisturbed(name, seen)
    row.measured[1:] = [f"the host is {number(100 * idle)} % idle"]
    row.reservation = "passed, but the host is saturated, which lengthens the waits below" if idle < IDLE_MIN else ""
    return row


def limited(name: str, seen: Seen, before: float, during: float, moves: int, means: str) -> Row:
    """`before` and `during` are the cores' CPU time a second."""
    row = undisturbed(name, seen)
    row.measured.append(f"{number(during)} instead of {number(before)} processors, by {means}")
    return row.require(0 < during <= LIMITED_TO_AT_MOST * before, "the limit did not hold").require(moves == 0, f"{moves} leaderships moved")


def machine_killed(name: str, seen: Seen, sockets: int, wait_max: float, grace: float) -> Row:
    """The will of a device that was not back within the grace period is true."""
    row = undisturbed(name, seen, sockets, may_have_wills=seen.calm_after is None or seen.calm_after > grace)
    row.measured.append(f"{number(sockets)} devices had to move, {number(seen.count('wills'))} wills")
    row.require(0 < sockets <= seen.count("disconnects"), "its devices did not lose their connections, so nothing was measured")
    return row.require(seen.wait <= wait_max, f"the others waited longer than {number(wait_max)} s")


def compare(row: Row, wait: float, released: Seen | None) -> Row:
    """Judges the wait after the kill of a core by that with the released program."""
    if released is None:
        row.reservation = "passed, but the wait was not compared (--released)"
        return row
    row.measured.append(f"{number(released.wait)} s with the released program")
    row.require(released.probes["delivered"] > 0, "nothing was measured with the released program")
    return row.require(wait <= released.wait + KILL_NOISE_SECONDS, "the wait is longer than with the released program")


def losses(outcomes: list[dict[str, Any]]) -> list[str]:
    """What did not hold, by the results of the load tool. XMPP promises that a resumed session gets nothing twice."""
    counts = {what: sum(outcome["totals"][count] for outcome in outcomes) for count, what in LOSSES.items()}
    groups = [group for outcome in outcomes for name, group in outcome["groups"].items() if name.startswith("xmpp")]
    # The tool also counts a message as redelivered that arrives once, after its sender has got an error.
    counts["XMPP messages came twice"] = max(0, sum(group["redelivered"] - group["refused"] for group in groups))
    refusals = [note for outcome in outcomes for note in outcome["notes"] if note.startswith("the first refusal")]
    return [f"{number(count)} {what}" for what, count in counts.items() if count] + refusals[:1]


def by_cause(closes: dict[str, int]) -> str:
    return ", ".join(f"{cause}: {number(count)}" for cause, count in sorted(closes.items())) or "none"


def table(rows: list[Row]) -> Table:
    return [["what happens", "measured", "closed by living edges", "result"],
            *([row.name, ", ".join(row.measured), by_cause(row.closes), row.result()] for row in rows)]
