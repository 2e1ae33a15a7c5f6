"""Payloads of the largest size in every protocol, and the defaults against a large installation of home automation."""

import asyncio
import base64
import json
import os
import random
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree
from xml.sax.saxutils import escape

# mqtt_client.py reads its default when it is imported.
os.environ["MQTT_HOST"] = sys.argv[sys.argv.index("--host") + 1]

from bench import PASSWORD, PATIENCE, Bench, Node, Receiver, run, tool, until, xmpp  # noqa: E402
from curl import PORT, Api, single  # noqa: E402
from mqtt_client import Device, paho  # noqa: E402
from slixmpp.exceptions import IqError  # noqa: E402

MIB = 1 << 20
NS = "urn:heronry:payload:0"
OMI, ONEM2M = 8081, 8082
QUOTA_EXCEEDED, PACKET_TOO_LARGE = 0x97, 0x95


def noise(length: int = MIB) -> bytes:
    return random.Random(length).randbytes(length)


def mqtt_at(bench: Bench, port: int = 1883) -> str:
    return f"gateway.mqtt.listen={bench.host}:{port}"


def refusal(device: Device, topic: str, payload: bytes) -> tuple[int, str]:
    device.paho.publish(topic, payload, 1)
    _, reason, properties = device.wait("publish")
    return reason.value, properties.ReasonString


def element(payload: bytes) -> ElementTree.Element:
    return ElementTree.fromstring(f"<payload xmlns='{NS}' encoding='base64' retain='true'>{base64.b64encode(payload).decode()}</payload>")


def content(stanza: ElementTree.Element) -> bytes:
    payload = stanza.find(f".//{{{NS}}}payload")
    return base64.b64decode(payload.text) if payload.get("encoding") else payload.text.encode()


def check_a_mebibyte_of_any_bytes_passes_in_every_protocol(bench: Bench) -> None:
    ports = {"mqtt.listen_websocket": 8083, "coap.listen": 5683, "amqp.listen": 5672, "omi.listen": OMI, "onem2m.listen": ONEM2M}
    listeners = [f"gateway.{key}={bench.host}:{port}" for key, port in ports.items()]
    node, api = single(bench, mqtt_at(bench), f"gateway.callbacks.allow={bench.host}", *listeners)
    topic, file = "camera/door/image", bench.directory / "payload"
    device = Device().connect()
    device.publish(topic, b"small", retain=True)
    browser = Device(transport="websockets").connect(port=8083).subscribe(topic)
    assert browser.message().payload == b"small"
    coap = ["coap-client-notls", "-b", "1024", f"coap://{bench.host}/ps/{topic}?user=romeo&password={PASSWORD}"]
    amqp = ["node", Path(__file__).with_name("large_amqp.mjs"), bench.host, topic]
    modules = {**bench.environment, "NODE_PATH": tool("npm.sh")}
    omi, onem2m = Api(bench, port=OMI), Api(bench, port=ONEM2M)
    m2m_headers = ["-H", "X-M2M-Origin: C1", "-H", "X-M2M-RI: 1"]

    def by_omi(verb: str, value: str = "") -> str:
        envelope = f"""<omiEnvelope xmlns='http://www.opengroup.org/xsd/omi/2.0/' version='2.0' ttl='{PATIENCE}'>
          <{verb} msgformat='odf'><msg><Objects xmlns='http://www.opengroup.org/xsd/odf/2.0/'>
            <Object><id>camera</id><Object><id>door</id><InfoItem name='image'>{value}</InfoItem></Object></Object>
          </Objects></msg></{verb}></omiEnvelope>"""
        answer = omi(200, "POST", "/", envelope.encode(), "-H", "content-type: text/xml")
        return ElementTree.fromstring(answer.body).findtext(".//{*}value", "")

    def by_onem2m(text: bytes) -> None:
        body = {"m2m:cin": {"con": text.decode()}}
        onem2m(201, "POST", f"/heronry/{topic}", body, "-H", "content-type: application/json;ty=4", *m2m_headers)

    markup = b"&" * MIB
    for name, payload, write in [
        ("websocket", noise(), lambda payload: browser.publish(topic, payload, 2)),
        ("http", b"\r" * MIB, lambda payload: api(200, "PUT", f"/v1/topics/{topic}", payload)),
        ("coap", noise(), lambda _: subprocess.run([*coap, "-m", "put", "-f", file], check=True, timeout=PATIENCE)),
        ("amqp", markup, lambda payload: subprocess.run(amqp, input=payload, env=modules, check=True, timeout=PATIENCE)),
        ("command", noise(), lambda _: node.command("publish", topic, "--file", str(file))),
        ("onem2m", b"\1" * MIB, by_onem2m),
        ("omi", markup, lambda payload: by_omi("write", f"<value>{escape(payload.decode())}</value>")),
    ]:
        file.write_bytes(payload)
        write(payload)
        assert browser.message().payload == payload, name
    assert by_omi("read").encode() == markup
    assert onem2m(200, "GET", f"/heronry/{topic}/la", None, *m2m_headers).json()["m2m:cin"]["con"].encode() == markup

    receiver = Receiver(bench)
    api(201, "PUT", "/v1/webhooks/h", {"url": receiver.url, "topics": [topic]})
    with subprocess.Popen(amqp, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, env=modules) as rhea:
        assert rhea.stdout.readline() == b"open\n"
        assert device.publish(topic, noise(), retain=True) == 0
        assert rhea.stdout.read() == noise()
    assert base64.b64decode(json.loads(receiver.next().body)["base64"]) == noise()
    assert api(200, "GET", f"/v1/topics/{topic}").body == noise()
    subprocess.run([*coap, "-o", file], check=True, timeout=PATIENCE)
    assert file.read_bytes() == noise()

    assert b"1048576 bytes (limits.payload_bytes_max" in api(413, "PUT", "/v1/topics/t", bytes(MIB + 1)).body
    text = "a payload has at most 1048576 bytes (limits.payload_bytes_max)"
    assert refusal(device, topic, bytes(MIB + 1)) == (QUOTA_EXCEEDED, text)
    device.paho.publish(topic, bytes(MIB + 1))
    _, reason, properties = device.wait("disconnect")
    assert (reason.value, properties.ReasonString) == (PACKET_TOO_LARGE, text)


def check_xmpp_takes_a_burst_of_large_items_and_stored_messages(bench: Bench) -> None:
    node, api = single(bench, mqtt_at(bench))
    device = Device().connect()
    device.publish("t", b"small")
    texts = [b"&" * MIB, b"a" * MIB, noise()]
    assert device.publish("$xmpp/to/romeo@localhost", texts[0]) == 0
    api(202, "POST", "/v1/messages/romeo", texts[1])

    async def exchange() -> None:
        got: asyncio.Queue[bytes] = asyncio.Queue()
        client = await xmpp(node, "juliet", "xep_0060")
        client.add_event_handler("pubsub_publish", lambda message: got.put_nowait(content(message.xml)))
        service = client.plugin["xep_0060"]
        await service.subscribe("pubsub.localhost", "t")
        # The client reads nothing meanwhile.
        assert [device.publish("t", text) for text in texts * 2] == [0] * 6
        for text in texts * 2:
            assert await asyncio.wait_for(got.get(), PATIENCE) == text
        await service.publish("pubsub.localhost", "t", payload=element(noise()))
        assert Device().connect().subscribe("t").message().payload == noise()
        try:
            await service.publish("pubsub.localhost", "t", payload=element(bytes(MIB + 1)))
            raise AssertionError("it is taken")
        except IqError as error:
            assert "1048576 bytes (limits.payload_bytes_max)" in error.text
        await client.leave()

    asyncio.run(exchange())
    events = api.as_user("romeo").events("messages=true")
    assert [events.next()["text"].encode() for _ in range(2)] == texts[:2]


def check_a_cluster_keeps_payloads_of_a_raised_size_and_its_backup_too(bench: Bench) -> None:
    largest, key = noise(3 * MIB), "limits.payload_bytes_max=3MiB"
    _, edges = bench.cluster(key, "limits.shard.forward_timeout=60s", f"gateway.mqtt.listen={bench.host}:0")
    one, other = ({"port": edge.announced_port("mqtt")} for edge in edges)
    Device("away").connect(**one, SessionExpiryInterval=3600).subscribe("t").leave()
    watcher, camera = Device().connect(**one).subscribe("#", 0), Device()
    camera.paho.will_set("will", noise(65535), 1)
    assert camera.connect(**other).publish("t", largest, retain=True) == 0
    assert watcher.message().payload == largest
    camera.vanish()
    assert watcher.message().payload == noise(65535)
    edges[0].command("backup", str(bench.directory / "backup"))

    # With the default again: what is stored is still delivered.
    restored = Node(bench, 5, mqtt_at(bench)).start().ready()
    restored.command("restore", str(bench.directory / "backup"))
    assert Device("away").connect(clean=False, SessionExpiryInterval=3600).message().payload == largest
    assert Device().connect().subscribe("t").message().payload == largest


def check_large_payloads_wait_for_the_feature_level_and_then_reach_old_topics(bench: Bench) -> None:
    bench.environment["NEXT_HERONRY_FEATURE_LEVEL"] = "9"
    node, api = single(bench, mqtt_at(bench), "limits.pubsub.payload_bytes_max=128KiB")
    assert Device().connect().publish("t", b"small") == 0
    node.kill()
    del bench.environment["NEXT_HERONRY_FEATURE_LEVEL"]
    node = Node(bench, 0, mqtt_at(bench), f"gateway.http.listen={bench.host}:{PORT}").start().ready()
    device, until_upgrade = Device().connect(), "bytes until `heronry cluster upgrade` sets feature level 10"
    assert device.granted.MaximumPacketSize == 256 << 10
    assert f"131072 {until_upgrade}" in refusal(device, "t", noise(120_000))[1]
    device.paho.publish("t", noise(), 1)
    assert f"262144 {until_upgrade}" in device.wait("disconnect")[2].ReasonString
    until(lambda: api.attempt("GET", "/v1/topics/t").status != 503)
    assert until_upgrade.encode() in api(413, "PUT", "/v1/topics/t", noise()).body
    (bench.directory / "payload").write_bytes(noise())
    assert until_upgrade in node.attempt("publish", "t", "--file", str(bench.directory / "payload")).stderr
    node.command("cluster", "upgrade")
    until(lambda: api.attempt("PUT", "/v1/topics/t", noise()).status == 200)
    assert Device().connect().subscribe("t").message().payload == noise()


def check_a_large_home_meets_no_limit(bench: Bench) -> None:
    bench.single(mqtt_at(bench))
    entities = [f"zigbee2mqtt/0x{number:016x}/{'a long friendly name ' * 8}" for number in range(3000)]
    discovery = {f"homeassistant/sensor/{number}/config": b"{}" * 400 for number in range(len(entities))}
    discovery |= {f"homeassistant/camera/{number}/image": noise() for number in range(20)}
    bridge = Device("zigbee2mqtt", protocol=paho.MQTTv311)
    bridge.paho.max_inflight_messages = 0
    bridge.connect()
    for topic, payload in discovery.items():
        bridge.paho.publish(topic, payload, 1, retain=True)
    for _ in discovery:
        bridge.wait("publish")

    home = Device("home-assistant-" + "0" * 200, protocol=paho.MQTTv311).connect().subscribe("#", 0)
    assert {message.topic: message.payload for message in [home.message() for _ in discovery]} == discovery
    home.paho.unsubscribe("#")
    home.paho.subscribe([(topic, 0) for topic in entities])
    assert [reason.value for reason in home.wait("subscribe")[1]] == [0] * len(entities)
    for topic in entities:
        bridge.paho.publish(topic, b"ON")
    assert {home.message().topic for _ in entities} == set(entities)
    home.paho.unsubscribe(entities)
    home.wait("unsubscribe"), home.wait("unsubscribe")


if __name__ == "__main__":
    run(globals())
