"""Streams that read their payloads: a schema, duplicates, Sparkplug's births, and the index by publisher."""

import json

from clients import FLEET, Mqtt, Node, Notes, admin

PUMP, DOMAIN = f"pump@{FLEET}", f"?domain={FLEET}"
# Sparkplug B in protobuf. The birth names the metric `rpm` with alias 1, and the data has only the alias.
BIRTH, DATA = "\x12\x0b\x0a\x03rpm\x10\x01\x20\x03\x50\x05\x18\x00", "\x12\x06\x10\x01\x20\x03\x50\x2a\x18\x01"
READINGS = 1100


def state(number: int) -> str:
    return json.dumps({"seq": number})


def read(node: Node, stream: str, *flags: str) -> list[str]:
    return node.command("stream", "read", stream, f"--domain={FLEET}", "--json", *flags).splitlines()


def store(node: Node, _: Notes) -> None:
    unique = ["--unique-by=/seq", "--unique-within=24h"]
    node.command("stream", "add", "states", "--topics=pumps/+/state", "--max-bytes=1GiB", *unique, f"--domain={FLEET}")
    admin(node, "POST", f"/streams{DOMAIN}", {"name": "plant", "topics": ["spBv1.0/#"], "max_bytes": "1GiB"})
    pump = Mqtt(node.bench, "sensor", PUMP)
    for number in [0, *range(READINGS)]:
        pump.publish("pumps/1/state", state(number))
    pump.publish("spBv1.0/plant/NBIRTH/pump", BIRTH)
    pump.publish("spBv1.0/plant/NDATA/pump", DATA)
    pump.leave()


def find_lasting(node: Node, _: Notes) -> None:
    assert len(read(node, "states", f"--publisher={PUMP}")) == READINGS
    pump = Mqtt(node.bench, "sensor", PUMP)
    pump.offer("pumps/1/state", "{}")
    assert pump.expect(Mqtt.PUBACK)[2] == 0x99


def find_soon(node: Node, _: Notes) -> None:
    # Only the stored birth names the metric.
    [metric] = json.loads(json.loads(read(node, "plant", "--last=1")[0])["decoded"])["metrics"]
    assert (metric["name"], metric["value"]) == ("rpm", 42)
    pump = Mqtt(node.bench, "sensor", PUMP)
    for number in (0, READINGS):
        pump.publish("pumps/1/state", state(number))
    assert len(read(node, "states")) == READINGS + 1
    assert admin(node, "GET", f"/streams/states{DOMAIN}")["repeats"] == 2


def find_years_later(node: Node, _: Notes) -> None:
    Mqtt(node.bench, "sensor", PUMP).publish("pumps/1/state", state(0))
    assert len(read(node, "states")) == READINGS + 1
