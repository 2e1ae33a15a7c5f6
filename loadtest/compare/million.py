#!/usr/bin/env python3
"""A million devices on one machine: three cores, and as many edges as the limit of open files needs, each with a generator.

Half of the devices speak MQTT and half XMPP, each with its own account, a password and a persistent session. All log in, edge after
edge, and those of MQTT subscribe to their commands. Then each publishes a reading every five minutes into a stream, with QoS 1 or as a
pubsub item; topics have `keep = 0`, and access rules keep each device below its own name. After
40 % of that time the core that leads the first shard gets SIGKILL, and stays dead. No socket may close, and at the end each record of
the stream is compared with what the devices were acknowledged. The idle CPU of all nodes is measured before and after the logins.

--cut is another run, with XMPP and one core. At each power of ten, memory and the cost of operations are measured. Then every pair of
sessions exchanges a message, items are published at every edge, and half of all connections are reset at once and resumed.
1 % of those have an unconfirmed message, and 10 % are sent one while they are away; each must arrive once and in order.

Nothing is pinned, and cores get a processor before the others, except for their flushes and compactions. Memory per session is the growth since
before the first one, so with few sessions it is mostly the store's buffers. Edges have one thread and no load is shed (SHARED_MACHINE
in testbed.py). Time-outs are as shipped, and longer with --cut.

The run stops at --memory-gib, when the machine has 512 MiB left, or at Ctrl-C, and then keeps the nodes' logs. It leaves no process
and no data, and changes no kernel setting: one that is too low is named before the first login.
Exit code 1: a session or an acknowledged message was lost, a reading waited too long, or the run had to stop. The report has what was measured until then.
"""

import argparse
import dataclasses
import math
import os
import time
import traceback

import command
import host
import million_cut
import million_fleet
from testbed import Testbed

# More would need more local ports; and an edge has other files open than its sessions' sockets.
PER_EDGE_MAX, OTHER_FILES = 19_000, 1000
# Memory of a session in all processes and the kernel, what TLS adds (most of it in the generator), and an empty edge with its generator.
SESSION_BYTES, TLS_BYTES, EDGE_BYTES = 12_000, 10_000, 25 << 20

Result = million_cut.Result | million_fleet.Result


def tls_sessions(options: argparse.Namespace) -> int:
    room = 0.9 * options.memory_gib * host.GIB - options.sessions * (SESSION_BYTES + EDGE_BYTES / options.per_edge)
    fitting = max(options.sessions / 2, room / TLS_BYTES)
    wanted = options.sessions if options.tls else fitting if options.tls_sessions is None else options.tls_sessions
    return int(min(wanted, options.sessions) // 2 * 2)


def measure(options: argparse.Namespace) -> Result:
    cores, edges = options.cores or (1 if options.cut else 3), math.ceil(options.sessions / options.per_edge)
    if cores < 3 and not (options.cut or options.idle_only):
        raise RuntimeError("it takes three cores to survive the death of one")
    testbed = Testbed(options.bin, cores, edges, host.MemoryGuard(options.memory_gib * host.GIB), options.out / "logs", options.shards, options.settings,
                      is_patient=options.cut)
    run: million_cut.Run | million_fleet.Run
    if options.cut:
        run = million_cut.Run(options, testbed, million_cut.Result(options.sessions, edges, options.tls, command.this_machine(), cores))
    else:
        sessions = 0 if options.idle_only else options.sessions
        run = million_fleet.Run(options, testbed, million_fleet.Result(sessions, tls_sessions(options), cores, edges, options.interval, command.this_machine()))
    try:
        with testbed:
            run.everything()
            if not run.result.passed():
                testbed.keep_logs()
            testbed.say("cleaning up")
    except (*command.FAILURES, KeyboardInterrupt) as error:
        run.result.stopped = str(error) or "interrupted"
    except Exception as error:
        # A mistake of this script is not to cost the figures of a long run.
        traceback.print_exc()
        run.result.stopped = repr(error)
    run.result.seconds, run.result.peak_bytes = time.monotonic() - testbed.began, testbed.guard.peak_bytes
    return run.result


def main(options: argparse.Namespace) -> bool:
    files = host.raise_open_files()
    options.per_edge = min(options.per_edge, (files - OTHER_FILES) // 2 * 2)
    if options.per_edge < 2:
        raise RuntimeError(f"a process may open only {files} files: raise the limit (ulimit -Hn)")
    run, page = million_fleet.result_file(options), options.out / "million.html"
    run.unlink(missing_ok=True)
    result = measure(options)
    command.write_json(options.out / "million.json", dataclasses.asdict(result))
    text = "\n\n".join([*map(command.markdown, result.tables().values()), result.setup()])
    command.write_report(options.out / "million.md", text)
    print(f"{text}\n\n{result.verdict()}\nThe report is {page}", flush=True)
    for part, values in result.measurements().items():
        command.write_measurements(options, part, values)
    parts = [{"passed" if result.passed() else "failed": result.verdict()}, {"text": f"{result.setup()} The method is in: make million ARGS=--help"}]
    command.write_page(options, page, f"Heronry with {command.number(result.sessions)} sessions",
                       [*parts, *({"table": table} for table in result.tables().items()), *({"plot": plot} for plot in result.plots())],
                       run if run.exists() else None)
    return result.passed()


def even(text: str) -> int:
    if int(text) < 2 or int(text) % 2:
        raise argparse.ArgumentTypeError("sessions come in pairs: give an even number, 2 or more")
    return int(text)


if __name__ == "__main__":
    flags = command.parser(__doc__)
    flags.add_argument("--sessions", type=even, default=1_000_000)
    flags.add_argument("--per-edge", type=even, default=PER_EDGE_MAX, help="sessions of an edge, if it may open so many files (%(default)s)")
    flags.add_argument("--tls", action="store_true", help="TLS 1.3 for all, for which the generators need far more memory")
    flags.add_argument("--tls-sessions", type=command.at_least(0), help="TLS 1.3 for so many (as many as fit into --memory-gib, at least half)")
    flags.add_argument("--interval", type=command.above_zero, default=300, help="seconds between two readings of a device (%(default)s)")
    flags.add_argument("--reports", type=command.at_least(1), default=1, help="readings of each device (%(default)s)")
    flags.add_argument("--wait-max", type=command.above_zero, default=3, help="seconds that a reading may wait after the kill (%(default)s)")
    flags.add_argument("--cores", type=command.at_least(1), help="core nodes (3; 1 with --cut)")
    flags.add_argument("--shards", type=command.at_least(1), default=16, help="(%(default)s)")
    instead = flags.add_mutually_exclusive_group()
    instead.add_argument("--cut", action="store_true", help="the run that cuts and resumes sessions")
    instead.add_argument("--idle-only", action="store_true", help="only start the nodes, and measure their idle CPU")
    command.add_settings(flags)
    flags.add_argument("--memory-gib", type=float, default=20, help="stop when processes and sockets use more (%(default)s)")
    flags.add_argument("--busy-edges", type=command.at_least(1), default=len(os.sched_getaffinity(0)) + 1,
                       help="edges under load at a time, each with a few hundred operations in flight (%(default)s)")
    flags.add_argument("--idle-seconds", type=command.at_least(0), default=4, help="for which idle CPU is counted (%(default)s)")
    command.run(main, flags)
