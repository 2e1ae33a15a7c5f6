"""compare.py PROGRAM sample|all: plays Zigbee2MQTT's models at a broker of its own, and compares their twins with `judge`.

The lines of `models.mjs` come on standard input. The sample has a model for each shape of template. An entity is right if all its fields are,
after each of three messages: two with values of what the model exposes, and one with null, as Zigbee2MQTT has it for no value.
"""

import base64
import collections
import contextlib
import http.client
import json
import os
import random
import re
import socket
import subprocess
import sys
import tempfile

import judge
import paho.mqtt.client as mqtt

RIGHT_MIN = 0.995
PATIENCE = 120
# A loopback address that is this run's alone.
IP = f"127.253.{os.getpid() // 250 % 250}.{os.getpid() % 250 + 1}"
PORTS = {"admin.listen": 5280, "edge.c2s": 5222, "edge.c2s_tls": 5223, "gateway.mqtt.listen": 1883, "gateway.http.listen": 8080}


@contextlib.contextmanager
def thing(program, profile="home-assistant"):
    """Gives a function that publishes as the thing, and one that reads a node as its owner."""
    with tempfile.TemporaryDirectory() as folder:
        flags = [f"--data={folder}/data", f"--set=things.profiles={profile}", "--set=limits.things.nodes_max=100000"]
        flags += [f"--set={key}={IP}:{port}" for key, port in PORTS.items()]
        broker = subprocess.Popen([program, "run", *flags], stdout=subprocess.PIPE, text=True)
        try:
            assert "ready" in broker.stdout.readline()
            for command in ("user add ann@localhost", f"thing add hub --owner ann --profile {profile}"):
                subprocess.run([program, *command.split(), "--password=secret", *flags], check=True, stdout=subprocess.DEVNULL)
            client, link = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2), http.client.HTTPConnection(IP, 8080, timeout=PATIENCE)
            client.username_pw_set("hub", "secret")
            client.connect(IP)
            client.socket().setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            client.loop_start()

            def publish(messages):
                for sent in [client.publish(topic, json.dumps(payload), 1) for topic, payload in messages.items()]:
                    sent.wait_for_publish(PATIENCE)
                    assert sent.is_published()

            def read(node):
                login = {"Authorization": "Basic " + base64.b64encode(b"ann:secret").decode()}
                link.request("GET", f"/v1/things/hub@localhost?node={node}", headers=login)
                answer = json.load(link.getresponse())
                return {field["name"]: field["value"] for field in answer.get("fields", [])}, answer.get("failures", [])

            yield publish, read
        finally:
            broker.terminate()
            broker.wait()


def drawn(expose, draw):
    """A value of what a model exposes."""
    match expose["type"]:
        case "binary":
            return draw.choice([expose["value_on"], expose["value_off"]])
        case "numeric":
            low = expose.get("value_min", 0)
            return round(draw.uniform(low, expose.get("value_max", low + 100)), draw.choice([None, 2]))
        case "enum":
            return draw.choice(expose["values"] or [None])
        case "composite":
            return state(expose["features"], draw)
        case "list":
            return [drawn(expose["item_type"], draw)]
    return draw.choice(["1.10", "0041", "on", 'a "b", ü'])


def state(exposes, draw):
    values = {}
    for expose in exposes:
        values |= {expose["property"]: drawn(expose, draw)} if "property" in expose else state(expose.get("features", []), draw)
    return values


def rounds(model):
    """Messages by their topics. Zigbee2MQTT repeats the values of an endpoint in a topic of its own."""
    draw, base = random.Random(model["model"]), f"zigbee2mqtt/{model['node']}"
    topics = sorted({options.get("state_topic", base) for options in model["discovery"].values()} | {base})
    for version in (1, 2, None):
        values = {name: version and value for name, value in state(model["exposes"], draw).items()}
        values["update"] = {"state": "idle", "installed_version": version, "latest_version": 7}
        ends = {topic: topic.removeprefix(base).replace("/", "_") for topic in topics}
        yield {topic: {name.removesuffix(end): it for name, it in values.items() if name.endswith(end)} for topic, end in ends.items()}


def verdicts(model, messages_by_round, publish, read):
    """For each entity that reports: `right`, `unknown` if a value is visibly missing, or `wrong`."""
    publish({f"homeassistant/{topic}": options for topic, options in model["discovery"].items()})
    expected, found = {}, {}
    for messages in messages_by_round:
        publish(messages)
        twin, failures = read(model["node"])
        for entity, options in model["discovery"].items():
            levels = entity.split("/")
            for end, topic, template, reader in judge.parts(levels[0], options):
                if topic is None:
                    continue
                name = levels[-2] + end
                value = judge.value(template, reader, messages[topic], options.get("options", []))
                if value is not judge.UNCHANGED and (value is not None or name in expected):
                    expected[name] = value
                    found.setdefault(entity, "right")
                is_unknown = any(failure.startswith(f"`{name}` ") for failure in failures)
                is_shown = name in twin or is_unknown or name not in expected
                if not (is_shown and judge.is_same(expected.get(name), twin.get(name))):
                    found[entity] = "unknown" if is_unknown and found.get(entity) != "wrong" else "wrong"
                    print(f"{found[entity]}: {model['model']} {levels[0]} {name} is {twin.get(name)!r}, not {expected.get(name)!r}")
    return [found.get(entity, "without a value") for entity in model["discovery"]]


def sample(models):
    seen = set()
    for model in models:
        options = ((topic.split("/")[0], *option) for topic, all in model["discovery"].items() for option in all.items())
        shapes = {(kind, key, "template" in key and re.sub(r"""".*?"|'.*?'|\.\w+""", "", str(it))) for kind, key, it in options}
        if shapes - seen:
            seen |= shapes
            yield model


def main(program, which):
    models, counts = list({"all": iter, "sample": sample}[which](map(json.loads, sys.stdin))), collections.Counter()
    with thing(program) as (publish, read):
        for model in models:
            counts.update(verdicts(model, rounds(model), publish, read))
    judged = counts["right"] + counts["unknown"] + counts["wrong"]
    print(f"{len(models)} models: {counts['right']} of {judged} entities are right ({counts['right'] / judged:.2%}), ", end="")
    print(f"{counts['unknown']} visibly unknown, {counts['wrong']} wrong in silence; {counts['without a value']} more report no value")
    return counts["wrong"] > 0 or counts["right"] < RIGHT_MIN * judged


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
