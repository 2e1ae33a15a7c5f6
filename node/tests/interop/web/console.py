"""The console in Chromium. The scripts in console/ drive it, and ask here to have a node killed or started."""

import json
import subprocess
from pathlib import Path

from nodes import PASSWORD, Bench, Node, port, run, tool

MQTT_PORT, PROVIDER_PORT, FEDERATION_PORT = 5390, 5391, 5392
COMMON = ["tls.required=false", "limits.rate.enabled=false"]


def drive(bench: Bench, script: str, nodes: list[Node]) -> None:
    """Runs a script with the first node's console. A line `please kill N` or `please start N` is answered when that is done."""
    first = nodes[0]
    setting = {
        "modules": tool("npm.sh"),
        "host": bench.host,
        "url": "http://{}:{}/".format(*first.address("admin.listen")),
        "token": (first.data / "admin.token").read_text().strip(),
        "link": next(word for word in first.command("console").split() if "://" in word),
        "password": PASSWORD,
        "ports": {"mqtt": MQTT_PORT, "xmpp": port(first.number, "edge.c2s_tls"), "provider": PROVIDER_PORT},
        "peers": [f"{bench.host}:{port(node.number, 'peer.listen')}" for node in nodes],
    }
    bench.environment["NODE_EXTRA_CA_CERTS"] = str(first.certificate)
    command = ["node", str(Path(__file__).with_suffix("") / script), json.dumps(setting)]
    driver = bench.spawn(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    for line in driver.stdout:
        match line.split():
            case ["please", "kill", number]:
                nodes[int(number)].kill()
            case ["please", "start", number]:
                nodes[int(number)].start().ready()
            case _:
                print(line, end="", flush=True)
                continue
        print("done", file=driver.stdin, flush=True)
    assert driver.wait() == 0


def single(bench: Bench, *settings: str) -> list[Node]:
    return [bench.single(*COMMON, f"gateway.mqtt.listen={bench.host}:{MQTT_PORT}", *settings)]


def check_pages(bench: Bench) -> None:
    drive(bench, "pages.mjs", single(bench))


def check_actions(bench: Bench) -> None:
    # The test of another domain is refused by this list, so nothing is dialled.
    federation = ["enabled=true", "allow=partner.example", f"listen={bench.host}:{FEDERATION_PORT}"]
    registration = ["registration.signed=true", "registration.invitations=everybody"]
    drive(bench, "actions.mjs", single(bench, *registration, *(f"federation.{setting}" for setting in federation)))


def check_streams(bench: Bench) -> None:
    drive(bench, "streams.mjs", single(bench))


def check_devices(bench: Bench) -> None:
    drive(bench, "devices.mjs", single(bench, f"backup.to={bench.directory}/backup"))


def check_things(bench: Bench) -> None:
    drive(bench, "things.mjs", single(bench))


def check_trust(bench: Bench) -> None:
    drive(bench, "trust.mjs", single(bench, "trust.enabled=true"))


def check_logins(bench: Bench) -> None:
    provider = [f"issuer=http://{bench.host}:{PROVIDER_PORT}", "client_id=console", "roles=staff=operator"]
    drive(bench, "logins.mjs", single(bench, *(f"admin.oidc.{setting}" for setting in provider)))


def check_cluster(bench: Bench) -> None:
    cores, edges = bench.cluster(*COMMON)
    drive(bench, "cluster.mjs", [*edges, *cores])


if __name__ == "__main__":
    run(globals())
