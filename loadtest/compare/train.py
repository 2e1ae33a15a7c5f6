#!/usr/bin/env python3
"""The load by which the compiler optimizes the broker (`make pgo`): what fleets do, on a lone node and on a cluster. Nothing is measured.

A broker that was built to count its branches leaves its counts in --out when it ends.
"""

import argparse
import os
import subprocess
import time

import command
import host
import runs
from cluster import CORES, EDGES, MQTT_PORT, Cluster, say
from servers import Heronry, keep_nothing
from testbed import SETTINGS

TIMEOUT_SECONDS = 600
SCRAM = "--mechanism SCRAM-SHA-1"
TIMED = "--warm-up 0 --duration {seconds}"
# Scenarios of `heronry-loadtest`, each with how its streams are encrypted.
EVERYWHERE = [
    (f"messages --pairs 20 {TIMED} {SCRAM}", "none"),
    (f"messages --pairs {{some}} --window 4 --body-bytes 300 {TIMED} {SCRAM}", "direct"),
    (f"telemetry --publishers {{some}} {TIMED} {SCRAM}", "none"),
    (f"telemetry --publishers {{some}} --keep 0 {TIMED} {SCRAM}", "direct"),
    (f"fanout --subscribers {{many}} {TIMED} {SCRAM}", "none"),
    (f"room --occupants {{some}} --keep {TIMED} {SCRAM}", "direct"),
    (f"login --users {{many}} --source-addresses 4 --duration {{seconds}} {SCRAM}", "none"),
    (f"login --users {{some}} --contacts 3 --source-addresses 4 --duration {{seconds}} {SCRAM}", "direct"),
    (f"steady --devices {{some}} --interval 0.01 --publish-every 2 --duration {{seconds}} {SCRAM}", "starttls"),
    ("storm --sessions {many} --source-addresses 4 --settle 0", "starttls"),
]
THINGS = (f"things --users {{some}} --things {{many}} --searches 20 --decisions {{many}} {SCRAM}", "none")
# These run without a policy, and again with this one.
POLICY = b'topics = [{filter = "#", keep = 0}]\nrule = [{who = ["*"], allow = ["publish", "subscribe"], topics = ["#", "$queue/#"]}]\n'
MQTT = [
    (f"mqtt --pairs 20 --window 4 {TIMED}", "none"),
    (f"mqtt --pairs {{some}} --qos 1 {TIMED}", "direct"),
    (f"mqtt --by-name --topics 5 --pairs {{some}} {TIMED}", "none"),
    (f"mqtt --wildcard --pairs 4 --window 32 --topics {{some}} {TIMED}", "none"),
    (f"mqtt --wildcard --pairs {{some}} --subscribers 4 --qos 1 --shared --by-name --topics 5 {TIMED}", "none"),
    (f"mqtt --pairs 1 --subscribers {{some}} --qos 1 {TIMED}", "none"),
]
# In a cluster: a quiet fleet, whose messages each have an entry, and a busy one.
QUIET = [f"mqtt --pairs {{some}} --qos 1 --rate 200 {TIMED}", f"mqtt --pairs {{some}} --qos 1 {TIMED}"]
QUEUE = f"mqtt --wildcard --pairs {{some}} --window 4 --qos 1 --stream all {TIMED}"
OWN_TOPICS = 'rule = [{who = ["*"], allow = ["publish", "subscribe"], topics = ["devices/${account}/#", "commands/${account}/#"]}]\n'


def offer(options: argparse.Namespace, scenario: str, tls: str, address: str) -> None:
    scenario = scenario.format(seconds=options.seconds, many=options.devices, some=options.devices // 10)
    say(f"  {scenario} --tls {tls}")
    line = [options.bin / "heronry-loadtest", *scenario.split(), "--server", address, "--tls", tls, "--password-template", command.PASSWORD]
    # The generator's counts are not the broker's.
    done = subprocess.run(line, env=os.environ | {"LLVM_PROFILE_FILE": os.devnull}, capture_output=True, text=True, timeout=TIMEOUT_SECONDS)
    if done.returncode != 0:
        raise RuntimeError(done.stderr.strip())


def check_ended(process: subprocess.Popen[bytes]) -> None:
    if process.returncode != 0:
        raise RuntimeError(f"a node has ended with status {process.returncode}, so its counts are missing")


def lone_node(options: argparse.Namespace) -> None:
    say("a lone node")
    # A broker that counts is slow, and a refusal would end a scenario.
    with Heronry(options.bin / "heronry", host.free_ports(5), mqtt=True, shard_limits={"commit_delay_target": "0s"}) as server:
        server.start()
        server.create_accounts(options.devices + 1, command.PASSWORD)
        for scenario, tls in [*EVERYWHERE, THINGS]:
            offer(options, scenario, tls, f"127.0.0.1:{server.port_tls if tls == 'direct' else server.port}")
        for policy in (b"# none", POLICY):
            subprocess.run([server.binary, "policy", "apply", "-", *server.arguments()], input=policy, check=True, stdout=subprocess.DEVNULL)
            for scenario, tls in MQTT:
                offer(options, scenario, tls, f"127.0.0.1:{server.port_mqtt_tls if tls == 'direct' else server.port_mqtt}")
        subprocess.run([server.binary, "stream", "add", "all", "--topics", "#", *server.arguments()], check=True, stdout=subprocess.DEVNULL)
        offer(options, QUEUE, "none", f"127.0.0.1:{server.port_mqtt}")
    check_ended(server.process)


def cluster(options: argparse.Namespace) -> None:
    say("three cores and an edge")
    with Cluster(options.bin / "heronry", edges=EDGES[:1], settings=SETTINGS, mqtt=True) as nodes:
        nodes.start()
        nodes.create_accounts(options.devices + 1, command.PASSWORD)
        for scenario, tls in EVERYWHERE:
            offer(options, scenario, tls, nodes.nodes[EDGES[0]].listeners(tls == "direct")[0])
        keep_nothing(nodes.binary, nodes.directory, nodes.nodes[1].flags)
        for scenario in QUIET:
            offer(options, scenario, "none", f"{nodes.nodes[EDGES[0]].address}:{MQTT_PORT}")
    for node in nodes.nodes.values():
        check_ended(node.process)


def fleet(options: argparse.Namespace) -> None:
    """Code that runs only without sessions, as that of a new leader would, counts as cold."""
    say("three nodes, whose devices report into a stream and reconnect while one node stops")
    with Cluster(options.bin / "heronry", edges=CORES, settings=SETTINGS, mqtt=True) as nodes:
        nodes.start()
        (first, _, last), half, seconds = nodes.of(CORES), options.devices // 2, runs.duration(8 * options.seconds)
        nodes.create_accounts(options.devices, command.PASSWORD)
        keep_nothing(nodes.binary, nodes.directory, first.flags, rules=OWN_TOPICS)
        first.tell("stream", "add", "readings", "--topics", "devices/#")
        device = {"count": half, "behaviour": "meter", "churn": seconds, "publish": {"topic": "devices/u{n}/{thing}", "things": 5, "interval": seconds}}
        groups = {"mqtt": {"subscribe": {"topic": "commands/u{n}/#"}}, "xmpp": {"first": half}}
        scenario = {"warmup": "0s", "duration": seconds, "drain": "2m", "patience": "2m",
                    "servers": {name: runs.server(nodes.of(CORES), name, tls=True) for name in groups},
                    "groups": {name: device | group | {"server": name} for name, group in groups.items()}}
        with runs.Run(["env", f"LLVM_PROFILE_FILE={os.devnull}", options.bin / "heronry-loadtest"], nodes.directory / "fleet", scenario) as run:
            run.release()
            run.wait("measure")
            time.sleep(4 * options.seconds)
            last.process.terminate()
            run.outcome()
        last.process.wait(TIMEOUT_SECONDS)
    for node in nodes.nodes.values():
        check_ended(node.process)


def main(options: argparse.Namespace) -> bool:
    host.raise_open_files()
    os.environ["LLVM_PROFILE_FILE"] = str(options.out.resolve() / "%m.profraw")
    lone_node(options)
    cluster(options)
    fleet(options)
    return True


if __name__ == "__main__":
    flags = command.parser(__doc__, writes=False)
    flags.add_argument("--seconds", type=float, default=4, help="of each scenario (%(default)s)")
    flags.add_argument("--devices", type=command.at_least(40), default=2000, help="of the largest scenarios (%(default)s)")
    command.run(main, flags)
