#!/usr/bin/env python3
"""Whether a failover, a start and a core's memory depend on the number of idle sessions. Time-outs are as shipped.

kill     Three cores behind edges. Each device has an account and a persistent session, and MQTT devices subscribe to `c/NAME/#`. While 100
         further pairs exchange 200 messages a second, the core that leads the first shard gets SIGKILL. The longest wait of a message
         with --devices is divided by that with --few.
mixed    The same, but half of the devices speak XMPP, with resumption and presence, and so do 100 more pairs.
planned  The mixed fleet with --million devices. A core is stopped in order and started again, a fourth core is drained, and the shards
         are doubled.
start    A lone node is stopped in order and started again. The time to its first PUBACK with --million offline sessions is divided by that
         without any; each is the median of three starts.
memory   The private resident memory of that node with --offline sessions is divided by that with a tenth of them.

Exit code 1: a target was missed, a message was lost, or a socket closed.
"""

import argparse
from collections.abc import Iterator

import command
import failover_fleet
import failover_stored
import host
from bench_tables import Target
from cluster import say
from command import number

ROWS = "kill", "mixed", "planned", "start", "memory"
KILL, PLANNED, START, MEMORY = Target(1.3), Target(1), Target(2), Target(1.2)
MQTT, MIXED = ("mqtt",), ("mqtt", "xmpp")


def ratio(what: str, many: float, few: float, target: Target) -> list[str]:
    return [what, f"{number(many / few)} ({number(many)} over {number(few)})", target.judge(many / few, {})]


def rows(options: argparse.Namespace) -> Iterator[list[str]]:
    programs, settings = (options.bin / "heronry", options.bin / "heronry-loadtest"), dict(options.settings)

    def killed(devices: int, protocols: tuple[str, ...]) -> float:
        with failover_fleet.fleet(*programs, devices, protocols, settings) as fleet:
            return failover_fleet.kill(fleet)

    for name, protocols in ("kill", MQTT), ("mixed", MIXED):
        if name in options.only:
            what = f"longest wait after a kill, s: {number(options.devices)} over {number(options.few)} devices, {' and '.join(protocols).upper()}"
            yield ratio(what, killed(options.devices, protocols), killed(options.few, protocols), KILL)
    if "planned" in options.only:
        with failover_fleet.fleet(*programs, options.million, MIXED, settings) as fleet:
            for what, event in ("a hand-over", failover_fleet.hand_over), ("a drain", failover_fleet.drain), ("a split", failover_fleet.split):
                wait = event(fleet)
                yield [f"longest wait during {what}, s: {number(options.million)} devices", number(wait), PLANNED.judge(wait, {})]
    starts = (0, options.million) if "start" in options.only else ()
    memories = (options.offline // 10, options.offline) if "memory" in options.only else ()
    if steps := sorted({*starts, *memories}):
        found = {it.sessions: it for it in failover_stored.measure(*programs, steps, settings)}
        if starts:
            few, many = (found[it].start_seconds for it in starts)
            yield ratio(f"from the start to the first PUBACK, s: {number(options.million)} offline sessions over none", many, few, START)
        if memories:
            few, many = (found[it].memory_bytes / 2**20 for it in memories)
            yield ratio(f"memory, MiB: {number(memories[1])} over {number(memories[0])} offline sessions", many, few, MEMORY)


def main(options: argparse.Namespace) -> bool:
    host.raise_open_files()
    table = [["what", "measured", "target"]]
    try:
        for row in rows(options):
            say(": ".join(row))
            table.append(row)
    finally:
        text = f"{command.markdown(table)}\n\n`make failover` on {command.this_machine()}."
        command.write_report(options.out / "failover.md", text)
        print(text)
    return "missed" not in text


if __name__ == "__main__":
    flags = command.parser(__doc__, writes=False)
    flags.add_argument("--only", nargs="+", choices=ROWS, default=ROWS, metavar="ROW", help=f"these rows ({', '.join(ROWS)})")
    for flag, default in ("--few", 2000), ("--devices", 500_000), ("--million", 1_000_000), ("--offline", 3_000_000):
        flags.add_argument(flag, type=command.at_least(10), default=default, help="(%(default)s)")
    command.add_settings(flags)
    command.run(main, flags)
