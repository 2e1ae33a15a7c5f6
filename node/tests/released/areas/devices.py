"""Devices that speak MQTT: a shadow, a profile, the rights of an owner, a rollout, and a count of lost messages."""

import json

from clients import PASSWORD, PLANT, Mqtt, Node, Notes, admin, has, until

ANN, BIKE, PLUG, SHADOW = f"ann@{PLANT}", f"bike@{PLANT}", f"plug@{PLANT}", "$aws/things/bike/shadow"


def rollout(node: Node, *arguments: str) -> str:
    return node.command("rollout", *arguments, f"--domain={PLANT}")


def store(node: Node, _: Notes) -> None:
    node.command("thing", "add", BIKE, "MODEL=bike", f"--password={PASSWORD}", f"--owner={ANN}")
    node.command("thing", "add", PLUG, "--profile=home-assistant", f"--password={PASSWORD}", f"--owner={ANN}")
    bike, plug = Mqtt(node.bench, "bike", BIKE), Mqtt(node.bench, "plug", PLUG)
    bike.publish("$things/report", json.dumps({"lat": 59.33, "heartRate": 128}))
    bike.publish(f"{SHADOW}/update", json.dumps({"state": {"desired": {"locked": True}}}))
    bike.publish("own/bike/battery", "80", retain=True)
    sensor = {"state_topic": "plug/power", "unit_of_measurement": "W"}
    plug.publish("homeassistant/sensor/power/config", json.dumps(sensor))
    rollout(node, "add", "bells", "MODEL=bike", '--document={"ring": "twice"}')
    until(lambda: BIKE in rollout(node, "things", "bells"))

    tiny = Mqtt(node.bench, "tiny", ANN, packet_bytes_max=200).subscribe("offers")
    bike.publish("offers", "0" * 300)
    until(lambda: "mqtt-too-large" in node.command("device", "show", f"{ANN}/tiny", "--json"))
    tiny.leave()


def find_lasting(node: Node, _: Notes) -> None:
    state = admin(node, "GET", f"/things/{BIKE}/state")
    assert (state["desired"], state["reported"]["lat"]) == ({"locked": True}, 59.33), state
    assert Mqtt(node.bench, "phone", ANN).subscribe("own/bike/#").message() == ("own/bike/battery", "80")
    # Only its stored description says what this topic means.
    Mqtt(node.bench, "plug", PLUG).publish("plug/power", "8.125")
    until(lambda: "8.125" in node.command("thing", "show", PLUG))

    bike = Mqtt(node.bench, "bike", BIKE).subscribe("$things/events")
    while (event := json.loads(bike.message()[1]))["event"] != "job":
        pass
    assert (event["id"], event["document"]) == ("bells", {"ring": "twice"})
    bike.offer("$things/answer", json.dumps({"job": "bells", "state": "succeeded"}))
    until(lambda: admin(node, "GET", f"/rollouts/bells?domain={PLANT}")["state"] == "finished")


def find_soon(node: Node, _: Notes) -> None:
    has(node.command("device", "show", f"{ANN}/tiny", "--json"), "mqtt-too-large")


def find_years_later(node: Node, _: Notes) -> None:
    assert not Mqtt(node.bench, "tiny", ANN).session_present
