"""A fleet runs on a real mosquitto and is migrated by one command. Its unchanged clients then see the same messages in the same
order, and are refused the same things."""

import os
import queue
import ssl
import subprocess
from pathlib import Path
from typing import Any

from paho.mqtt import client as paho

from bench import PASSWORD, PATIENCE, Bench, Node, run, tool
from mosquitto import Message, Mosquitto, Raw, login, make_certificates, migrate

os.environ.setdefault("MQTT_HOST", "")
from mqtt_client import Device  # noqa: E402

HERE = Path(__file__).parent
MAC = "AA:BB:CC:DD:EE:FF"

CONF = """
listener 1883 HOST
listener 9001 HOST
protocol websockets
listener 8883 HOST
cafile ca.crt
certfile server.crt
keyfile server.key
require_certificate true
use_identity_as_username true
allow_anonymous true
password_file passwords
acl_file acl
"""

ACL = """
topic read config/public

user backend
topic #
topic read $sparkplug/#
topic read $SYS/#

user panel@acme.com
topic cmd/#
topic read config/#
topic deny config/secret

user site7
topic write site7/#
topic read cmd/site7/#

user press
topic spBv1.0/plant/+/press/#

pattern devices/%u/#
pattern read cmd/%u
pattern deny devices/%u/firmware
"""

SITE = f"""
listener 1884 HOST
allow_anonymous true
connection up
address HOST:1883
remote_username site7
remote_password {PASSWORD}
restart_timeout 1
topic site7/# out 1
topic other/# out 1
topic cmd/site7/# in 1
"""

RETAINED = [
    Message("config/public", b"open", 0, True),
    Message("config/secret", b"closed", 2, True),
    Message("devices/Lamp1/icon", bytes(range(256)), 1, True, b"\x03\x00\x09image/png\x26\x00\x01k\x00\x01v"),
]


def make_files(directory: Path) -> None:
    make_certificates(directory, MAC)
    users = [["-H", "sha512", "-c", "-b", "passwords", "Lamp1"]]
    for arguments in users + [["-b", "passwords", user] for user in ("backend", "panel@acme.com", "site7", "press")]:
        subprocess.run(["mosquitto_passwd", *arguments, PASSWORD], cwd=directory, check=True)


def seen(device: Device, count: int) -> list[tuple[str, bytes, int, bool, str]]:
    messages = [device.message() for _ in range(count)]
    return [(one.topic, one.payload, one.qos, one.retain, str(getattr(one, "properties", None))) for one in messages]


def with_tls(device: Device, directory: Path, certificate: str | None) -> Device:
    context = ssl.create_default_context(cafile=directory / "ca.crt")
    context.check_hostname, context.verify_flags = False, ssl.VERIFY_DEFAULT
    if certificate:
        context.load_cert_chain(directory / f"{certificate}.crt", directory / f"{certificate}.key")
    device.paho.tls_set_context(context)
    return device


def gets_in_without_certificate(bench: Bench, directory: Path) -> bool:
    device = with_tls(Device("intruder", "backend"), directory, None)
    try:
        device.paho.connect(bench.host, 8883)
        while device.events["connect"].empty() and device.paho.loop(PATIENCE) == paho.MQTT_ERR_SUCCESS:
            pass
    except OSError:
        pass
    return device.paho.is_connected()


def one_day(bench: Bench, directory: Path) -> dict[str, Any]:
    """What the fleet's clients see."""
    host, day = bench.host, {}
    backend = Device("backend", "backend").connect(host).subscribe("config/#", 2).subscribe("devices/#", 2)
    day["retained"] = sorted(seen(backend, len(RETAINED)))
    backend.subscribe("site7/#").subscribe("other/#")

    lamp = Device("lamp", "Lamp1", protocol=paho.MQTTv311)
    lamp.paho.will_set("devices/Lamp1/state", "gone", 1)
    lamp.connect(host).subscribe("cmd/#")
    # MQTT 3.1.1 has no refusal: the connection stays, and only the allowed ones arrive.
    for topic in ["devices/Lamp1/a", "devices/lamp1/a", "devices/Lamp1/firmware", "config/public", "devices/Lamp1/b"] * 3:
        lamp.publish(topic, topic)
    day["password"] = seen(backend, 6)

    meter = with_tls(Device("meter", "ignored", "ignored"), directory, "client").connect(host, 8883)
    day["certificate"] = [meter.publish("devices/Lamp1/kWh", "7"), meter.publish(f"devices/{MAC}/kWh", "7", 2)], seen(backend, 1)
    day["refused"] = [Raw(bench, 1883, user, password="wrong").code != 0 for user in ("Lamp1", "nobody", MAC)]
    day["without certificate"] = gets_in_without_certificate(bench, directory)

    day["$SYS"] = Raw(bench, 1883, "backend").subscribe("$SYS/broker/version").take(1)[0].topic
    guest = Raw(bench, 1883, None).subscribe("#")
    day["anonymous"] = guest.take(1), guest.publish(Message("config/public"))

    backend.publish("cmd/Lamp2", "not for Lamp1")
    panel = ["node", HERE / "mosquitto_panel.mjs", tool("npm.sh"), host, PASSWORD]
    day["MQTT.js"] = subprocess.check_output(panel, text=True, timeout=PATIENCE).splitlines(), seen(lamp, 3)
    lamp.vanish()
    day["will"] = seen(backend, 1)

    site = Device("site").connect(host, 1884).subscribe("cmd/site7/#")
    for number, topic in enumerate(["site7/a", "other/a", "site7/b", "site7/a"]):
        site.publish(topic, str(number))
    day["bridge out"] = seen(backend, 3)
    while not site.events["message"].qsize():
        backend.publish("cmd/site7/probe", "")
        try:
            site.events["message"].put(site.events["message"].get(timeout=0.2))
        except queue.Empty:
            pass
    for text in ("open", "close"):
        backend.publish("cmd/site7/gate", text)
    orders = (text for text in iter(lambda: site.message().payload, None) if text)
    day["bridge in"] = [next(orders), next(orders)]

    sparkplug = [tool("venv.sh", "node/tests/interop/gateways/sparkplug-requirements.txt"), "-B", HERE / "sparkplug.py", host, PASSWORD]
    day["Sparkplug"] = subprocess.check_output(sparkplug, text=True, timeout=PATIENCE).splitlines()
    for device in (backend, meter, site):
        device.leave()
    return day


def check_a_fleet_moves_unchanged(bench: Bench) -> None:
    make_files(directory := bench.directory / "mosquitto")
    mosquitto = Mosquitto(bench, CONF, acl=ACL)
    Mosquitto(bench, SITE, "site", 1884)
    node = Node(bench, 0).start()
    assert all(Raw(bench, 1883, "backend").publish(*RETAINED))
    before = one_day(bench, directory)
    assert [topic for topic, *_ in before["password"]] == ["devices/Lamp1/a", "devices/Lamp1/b"] * 3
    assert before["certificate"][0] == [0x87, 0] and not before["without certificate"] and all(before["refused"])
    assert len(before["Sparkplug"]) == 13 and "refused 135" in before["MQTT.js"][0]

    report = migrate(node.ready(), mosquitto.conf, *login(bench, "backend"))
    [loopback] = report["not_carried_over"]
    assert "passwords count only on this machine" in loopback["what"] and report["retained"]["stored"] == len(RETAINED), report
    file = str(bench.directory / report["configuration"]["file"])
    node.command("config", "check", file)

    mosquitto.stop()
    node.kill()
    node.flags += ["--config", file, "--set=gateway.mqtt.sparkplug=true"]
    node.start().ready()
    after = one_day(bench, directory)
    assert after == before, {key: (before[key], after[key]) for key in before if before[key] != after[key]}

    births = Raw(bench, 1883, "backend").subscribe("$sparkplug/certificates/#").take(2)
    below = "$sparkplug/certificates/spBv1.0/plant"
    assert sorted((one.topic, one.retain) for one in births) == [(f"{below}/DBIRTH/press/valve", True), (f"{below}/NBIRTH/press", True)]


run(globals())
