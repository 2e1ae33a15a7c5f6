#!/usr/bin/env python3
"""What devices notice when nodes are starved, paused or killed: three machines, declared by `peer.machine`, on this one.

    both    30 000 devices on three nodes with both roles
    apart   100 000 devices on three cores and nine edges

Half of the devices speak MQTT and half XMPP, with persistent sessions, and each sends its partner a message once a minute. Those of MQTT
have wills, which a watcher counts. Probes send four messages a second from the two machines that stay, and measure the longest wait
for an acknowledgement or a delivery. The first row of the table has that wait without a fault, and says whether the host is saturated.
Each phase gives further rows:

    limit    The cores are limited to half of the CPU time that they were using, by cgroups if the host allows that, or else by SIGSTOP and
             SIGCONT. No connection may close, no error and no will may come, no leadership may move, and the backlog has to drain.
    pauses   One core, all cores and one edge get SIGSTOP for some seconds. No connection may close, and no error and no will may come.
    core     One core gets SIGKILL. The wait may not exceed that of --released, in a run of its own, by more than the 0.1 s by which kills differ.
    machine  A core and its edges fall silent, as when the power fails, and get SIGKILL after --silent-seconds. Their devices have to resume
             elsewhere with nothing lost, and without a will if all are back within --grace. The others may wait for --wait-max. With both roles
             in one node, this is the same kill as that of `core`. With `--silent-seconds 0`, this host closes the dead machine's sockets
             during the elections, on the processors of the survivors.

A last row has what came later, and the losses of the whole run. A short form, of about three minutes:

    make outages OLD=none ARGS="--setups both --devices 10000 --pauses 3 --limited-seconds 20 --grace 15"

Exit code 1: a row has failed, or the run had to stop. The nodes' logs are kept then.
"""

import argparse
import dataclasses
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import command
import host
import outages_rows as rows
from cluster import SHARDS
from command import number
from outages_rows import Row, Seen
from outages_run import Load, Machines

SETUPS = {"both": (30_000, "three nodes with both roles"), "apart": (100_000, "three cores and nine edges")}
PHASES = ("limit", "pauses", "core", "machine")
NO_FAULT, CORE_KILLED, MACHINE_KILLED = "no fault", "one core is killed", "a whole machine is killed"


@dataclass
class Result:
    title: str
    rows: list[Row] = field(default_factory=list)
    # The disconnects of the whole run, by the causes that devices have seen.
    closes: dict[str, int] = field(default_factory=dict)
    # Why the run did not come to its end.
    stopped: str | None = None

    def passed(self) -> bool:
        return bool(self.rows) and not (self.stopped or any(row.failures for row in self.rows))

    def text(self) -> str:
        verdict = f"Stopped early: {self.stopped}" if self.stopped else "Passed." if self.passed() else "Failed."
        return "\n\n".join([f"## {self.title}", command.markdown(rows.table(self.rows)), f"Closed, as devices saw it: {rows.by_cause(self.closes)}.", verdict])


def starve(load: Load, options: argparse.Namespace) -> Iterator[Row]:
    load.begin(NO_FAULT)
    yield rows.without_fault(NO_FAULT, *load.watch_without_fault(max(1, options.limited_seconds / 6)))
    if "limit" in options.phases:
        name = f"the cores have half of their CPU for {number(options.limited_seconds)} s"
        load.begin(name)
        gained = load.leaderships_gained()
        before, during, means = load.limit_cores(options.limited_seconds)
        seen = load.see()
        yield rows.limited(name, seen, before, during, load.leaderships_gained() - gained, means)
    paused = {"one core is": [load.core], "all cores are": load.testbed.cores} | ({} if load.core in load.edges else {"one edge is": load.edges[:1]})
    for who, nodes in paused.items() if "pauses" in options.phases else ():
        for seconds in options.pauses:
            name = f"{who} paused for {number(seconds)} s"
            load.begin(name)
            load.pause(nodes, seconds)
            yield rows.undisturbed(name, load.see())


def kill(load: Load, options: argparse.Namespace, released: Seen | None) -> Iterator[Row]:
    wants_core, wants_machine, has_both_roles = "core" in options.phases, "machine" in options.phases, load.core in load.edges
    if wants_core and not has_both_roles:
        load.begin(CORE_KILLED)
        load.kill([load.core])
        seen = load.see()
        yield rows.compare(rows.undisturbed(CORE_KILLED, seen), seen.wait, released)
        if wants_machine:
            load.restart_core()
    if wants_machine or (wants_core and has_both_roles):
        load.begin(MACHINE_KILLED)
        sockets = load.kill(list({load.core, *load.edges}))
        seen = load.see(until=load.wills_are_due())
        if wants_core and has_both_roles:
            yield rows.compare(rows.undisturbed(CORE_KILLED, seen, sockets, may_have_wills=True), seen.wait, released)
        if wants_machine:
            yield rows.machine_killed(MACHINE_KILLED, seen, sockets, options.wait_max, options.grace)


def with_released(options: argparse.Namespace, setup: str, devices: int) -> Seen:
    testbed = Machines(options, setup, options.released)
    with testbed:
        load = Load(options, testbed, devices)
        load.begin(CORE_KILLED)
        load.kill([load.core])
        return load.see()


def measure(options: argparse.Namespace, setup: str, devices: int, result: Result) -> None:
    released = with_released(options, setup, devices) if options.released and "core" in options.phases else None
    testbed = Machines(options, setup, None)
    with testbed:
        load = Load(options, testbed, devices)
        for phase in starve(load, options), kill(load, options, released):
            for row in phase:
                result.rows.append(row)
                testbed.say(f"{', '.join(row.measured)}: {row.result()}")
        load.probes.longest_wait = 0
        last = rows.undisturbed("afterwards, and the whole run", load.see(until=load.wills_are_due()))
        outcomes = load.finish()
        last.measured = [f"{number(sum(it['totals']['delivered'] for it in outcomes))} messages delivered"]
        result.rows.append(last)
        for row in result.rows:
            row.failures += rows.losses(outcomes) if row is last or row.name == MACHINE_KILLED else []
        result.closes = dict(sum((Counter[str](it["totals"]["closes"]) for it in outcomes), Counter[str]()))
        if not result.passed():
            testbed.keep_logs()


def main(options: argparse.Namespace) -> bool:
    host.raise_open_files()
    results = []
    for setup in options.setups:
        devices = options.devices or SETUPS[setup][0]
        results.append(Result(f"{number(devices)} devices on {SETUPS[setup][1]}"))
        try:
            measure(options, setup, devices, results[-1])
        except (*command.FAILURES, KeyboardInterrupt) as error:
            results[-1].stopped = str(error) or "interrupted"
            if isinstance(error, KeyboardInterrupt):
                break
    text = "\n\n".join([*(result.text() for result in results), f"On {command.this_machine()}."])
    command.write_json(options.out / "outages.json", [dataclasses.asdict(result) for result in results])
    command.write_report(options.out / "outages.md", text)
    print(text)
    return all(result.passed() for result in results)


def fours(text: str) -> int:
    if int(text) < 4 or int(text) % 4:
        raise argparse.ArgumentTypeError("devices come in pairs of each protocol: give a multiple of 4")
    return int(text)


def with_broker(text: str) -> Path:
    return command.program(str(Path(text, "heronry"))).parent


if __name__ == "__main__":
    flags = command.parser(__doc__, writes=False)
    flags.add_argument("--setups", nargs="+", choices=SETUPS, default=list(SETUPS))
    flags.add_argument("--phases", nargs="+", choices=PHASES, default=PHASES)
    flags.add_argument("--devices", type=fours, help="instead of the number of the set-up")
    flags.add_argument("--released", type=with_broker, metavar="DIRECTORY", help="has the heronry with which the phase `core` compares")
    flags.add_argument("--interval", type=command.above_zero, default=60, help="seconds between two messages of a device (%(default)s)")
    flags.add_argument("--probes", type=command.at_least(1), default=16, help="pairs of each protocol (%(default)s)")
    flags.add_argument("--pauses", nargs="+", type=command.above_zero, default=[1, 3, 5], metavar="SECONDS", help="(1 3 5)")
    flags.add_argument("--limited-seconds", type=command.above_zero, default=60, help="(%(default)s)")
    flags.add_argument("--signals", action="store_true", help="limit the cores by signals, even if the host allows cgroups")
    flags.add_argument("--grace", type=command.above_zero, default=60, help="gateway.mqtt.will_grace in seconds (%(default)s)")
    flags.add_argument("--silent-seconds", type=command.at_least(0), default=4, help="until the devices of a dead machine notice (%(default)s)")
    flags.add_argument("--wait-max", type=command.above_zero, default=1.5, help="seconds (%(default)s)")
    flags.add_argument("--shards", type=command.at_least(3), default=SHARDS, help="(%(default)s)")
    command.add_settings(flags)
    command.run(main, flags)
