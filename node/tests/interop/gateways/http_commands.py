"""Commands of a back end at the HTTP gateway, with curl; and a rollout to a paho client that plays Tasmota."""

import json
from functools import partial
from typing import Any

from bench import PASSWORD, Bench, run, until
from curl import single
from paho.mqtt import client as paho

NEW = {"device": "pump", "topic": "do", "payload": "log"}


def start(bench: Bench, name: str, protocol: Any, topic: str, on_message: Any) -> None:
    client = paho.Client(paho.CallbackAPIVersion.VERSION2, name, protocol=protocol)
    client.username_pw_set(name, PASSWORD)
    client.on_connect = lambda *_: client.subscribe(topic, 1)
    client.on_message = lambda _client, _userdata, message: on_message(client, message)
    client.connect(bench.host, 1883)
    client.loop_start()


def check_an_account_sends_awaits_lists_and_cancels_its_own_commands(bench: Bench) -> None:
    node, api = single(bench, f"gateway.mqtt.listen={bench.host}:1883")
    node.command("thing", "add", "pump", "--password", PASSWORD, "--owner", "juliet")
    stranger, key = api.as_user("romeo"), ("-H", "Idempotency-Key: k")
    first = api(201, "POST", "/v1/commands", NEW, *key).json()
    assert (first["state"], first["sent"]) == ("waiting", None)
    assert api(201, "POST", "/v1/commands", NEW | {"key": "k", "wait": 1}).json()["id"] == first["id"]
    api(409, "POST", "/v1/commands", NEW | {"payload": "other"}, *key)
    stranger(403, "POST", "/v1/commands", NEW)
    wrong = {"topc": "do", "topic": "#", "as": "romeo", "wait": 61, "at": "soon", "expires": 0, "device": 7}
    for name, value in wrong.items():
        api(400, "POST", "/v1/commands", NEW | {name: value})
    api(400, "GET", "/v1/commands?device=pump&state=wating")

    path = f"/v1/commands/pump/{first['id']}"
    stranger(404, "GET", path)
    stranger(404, "DELETE", path)
    assert stranger(200, "GET", "/v1/commands?device=pump").json()["items"] == []
    second = api(201, "POST", "/v1/commands", NEW).json()
    assert api(200, "DELETE", f"/v1/commands/pump/{second['id']}").json()["attempts"] == 0

    start(bench, "pump", paho.MQTTv5, "do", lambda pump, got: pump.publish(got.properties.ResponseTopic, got.payload))
    assert api(200, "GET", f"{path}?wait=60").json()["answer"] == "log"
    api(409, "DELETE", path)
    binary = api(201, "POST", "/v1/commands", NEW | {"payload": "AP8=", "encoding": "base64", "wait": 60}).json()
    assert (binary["answer"], binary["answer_encoding"]) == ("AP8=", "base64")
    listed = api(200, "GET", "/v1/commands?device=pump").json()["items"]
    assert [command["state"] for command in listed] == ["answered", "cancelled", "answered"]


def check_tasmota_is_updated_unless_it_stays_at_its_minimal_build(bench: Bench) -> None:
    node = bench.single(f"gateway.mqtt.listen={bench.host}:1883", "things.profiles=tasmota")
    url, new = "http://example.org/tasmota.bin.gz", "14.3.0(release-tasmota)"
    old, minimal = "9.5.0(tasmota)", "14.3.0(minimal)"

    def upgrade(name: str, versions: list[str], lamp: paho.Client, message: paho.MQTTMessage) -> None:
        assert message.payload.decode() == f"Status 2; OtaUrl {url}; Upgrade 14.3.0"
        lamp.publish(f"stat/{name}/STATUS2", json.dumps({"StatusFWR": {"Version": versions[0]}}))
        for version in versions[1:]:
            lamp.publish(f"tele/{name}/INFO1", json.dumps({"Info1": {"Version": version}}))

    def states() -> dict[str, str]:
        jobs = json.loads(node.command("rollout", "things", "v14", "--json"))
        return {job["address"].split("@")[0]: job["state"] for job in jobs}

    node.command("thing", "add", "other")
    for name, versions in {"Hall": [old, minimal, new], "Stuck": [old, minimal], "Fresh": [new]}.items():
        node.command("thing", "add", name.lower(), "--password", PASSWORD, "--profile", "tasmota", "--name", name)
        start(bench, name.lower(), paho.MQTTv311, f"cmnd/{name}/Backlog", partial(upgrade, name, versions))
    node.command("rollout", "add", "v14", "--all", "--tasmota", url, "--to", "14.3.0", "--rate", "6000")
    until(lambda: minimal in node.command("thing", "show", "stuck"))
    until(lambda: states() == {"hall": "succeeded", "stuck": "sent", "fresh": "cancelled", "other": "cancelled"})


if __name__ == "__main__":
    run(globals())
