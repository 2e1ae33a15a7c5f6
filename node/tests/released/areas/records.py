"""Records of streams, from a fleet's sessions: consumers, dead letters, a sink, and connection events."""

import json
from http.server import BaseHTTPRequestHandler, HTTPServer

from clients import HOST, PATIENCE, PLANT, SINK_PORT, Bench, Mqtt, Node, Notes, Xmpp, admin, has, until

METER, CHIEF, DOMAIN = f"meter@{PLANT}", f"chief@{PLANT}", f"?domain={PLANT}"
# Sessions after an account's first eight connections are spread over the shards.
FLEET = 14
SETTLED = {"acknowledged", "rejected"}
WAITING = {f"{when} {number}" for when in ("before", "after") for number in range(FLEET)}


def payloads(node: Node, stream: str, query: str = "") -> list[str]:
    return [each["payload"] for each in admin(node, "GET", f"/streams/{stream}/records{DOMAIN}{query}")["records"]]


def events(node: Node) -> list[str]:
    return [json.loads(each)["event"] for each in payloads(node, "connections")]


def take_from_sink(bench: Bench, wanted: set[str]) -> None:
    """Is the sink's target until that has posted these payloads, and no others."""
    taken: set[tuple[str, str]] = set()

    class Target(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            lines = self.rfile.read(int(self.headers["content-length"])).splitlines()
            taken.update((self.headers["authorization"], json.loads(line)["reading"]) for line in lines)
            self.send_response_only(204)
            self.end_headers()

    def has_all() -> bool:
        target.handle_request()
        return len(taken) >= len(wanted)

    with HTTPServer((bench.host, SINK_PORT), Target) as target:
        target.timeout = PATIENCE
        until(has_all)
    assert taken == {("Bearer of-the-sink", payload) for payload in wanted}, taken


def report(bench: Bench, when: str) -> None:
    meters = [Mqtt(bench, f"meter-{number}", METER).subscribe("tariff") for number in range(FLEET)]
    for number, meter in enumerate(meters):
        meter.publish(f"meters/{number}", f"{when} {number}")
        meter.leave()


def store(node: Node, notes: Notes) -> None:
    for stream in (
        {"name": "readings", "topics": ["meters/#"], "max_bytes": "1GiB"},
        {"name": "brief", "topics": ["meters/first"], "max_age": "1s"},
        {"name": "connections", "topics": ["$events/mqtt/meter/first"], "max_age": "30d"},
    ):
        admin(node, "POST", f"/streams{DOMAIN}", stream)
    admin(node, "POST", f"/streams/readings/consumers{DOMAIN}", {"name": "billing", "tries_max": 7})
    first = Mqtt(node.bench, "first", METER)
    for payload in sorted(SETTLED):
        first.publish("meters/first", payload)
    member = Mqtt(node.bench, "billing", CHIEF).subscribe("$queue/readings/billing")
    for reason in (b"\0", b"\x99"):
        member.message()
        member.send(Mqtt.PUBACK, member.identifier + reason)
    until(lambda: payloads(node, "readings", "&dead_letters=true"))
    member.leave()
    sink = {"name": "hook", "stream": "readings", "to": f"http://{HOST}:{SINK_PORT}/"}
    settings = {"password": {"value": "of-the-sink"}, "columns": ["reading:text=payload"]}
    admin(node, "POST", f"/sinks{DOMAIN}", sink | settings)
    take_from_sink(node.bench, SETTLED)
    notes["position"] = admin(node, "GET", f"/streams/readings/records{DOMAIN}")["position"]
    report(node.bench, "before")
    until(lambda: not payloads(node, "brief"))

    admin(node, "POST", "/streams", {"name": "chores", "topics": ["chores"]})
    Xmpp(node).available("friar").subscribe("chores/friar", {"pubsub#queue_requests": 1}, "streams.localhost")


def store_after_split(node: Node) -> None:
    report(node.bench, "after")
    Mqtt(node.bench, "tariffs", CHIEF).publish("tariff", "night")


def find_lasting(node: Node, notes: Notes) -> None:
    assert set(payloads(node, "readings")) == SETTLED | WAITING
    assert sorted(payloads(node, "readings", f"&from={notes['position']}")) == sorted(WAITING)
    assert payloads(node, "readings", "&dead_letters=true") == ["rejected"]
    assert not payloads(node, "brief")
    assert admin(node, "GET", f"/streams/readings/consumers/billing{DOMAIN}")["tries_max"] == 7
    has(node.command("consumer", "list", "chores"), "friar")
    member, got = Mqtt(node.bench, "accountant", CHIEF).subscribe("$queue/readings/billing"), []
    for _ in WAITING:
        got.append(member.message()[1])
        member.send(Mqtt.PUBACK, member.identifier)
    assert set(got) == WAITING, got
    assert all(got.index(f"before {number}") < got.index(f"after {number}") for number in range(FLEET)), got
    take_from_sink(node.bench, WAITING)


def find_soon(node: Node, _: Notes) -> None:
    for number in range(FLEET):
        assert Mqtt(node.bench, f"meter-{number}", METER).message() == ("tariff", "night")
    # It was connected when the broker died.
    until(lambda: events(node) == ["connected", "disconnected"])


def find_years_later(node: Node, _: Notes) -> None:
    until(lambda: "connected" not in events(node))
