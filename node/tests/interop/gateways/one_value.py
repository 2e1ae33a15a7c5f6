"""One topic, six protocols: what each writes, all read."""

import asyncio
import subprocess
from asyncio import to_thread
from functools import partial
from xml.etree import ElementTree
from xml.sax.saxutils import escape

from bench import PASSWORD, PATIENCE, Bench, run, xmpp
from curl import Api, single

TOPIC = "plant/7/temp"
PORTS = {"mqtt": 1883, "coap": 5683, "omi": 8081, "onem2m": 8082}


# Each function writes a text, or reads the latest one.
def http(bench: Bench, text: str = "") -> str:
    return Api(bench)(200, "PUT" if text else "GET", f"/v1/topics/{TOPIC}", text.encode() or None).body.decode()


def mqtt(bench: Bench, text: str = "") -> str:
    command = ["mosquitto_pub", "-r", "-m", text] if text else ["mosquitto_sub", "-C", "1"]
    return output(*command, "-h", bench.host, "-u", "romeo", "-P", PASSWORD, "-q", "1", "-t", TOPIC)


def coap(bench: Bench, text: str = "") -> str:
    url = f"coap://{bench.host}/ps/{TOPIC}?user=romeo&password={PASSWORD}"
    return output("coap-client-notls", *(["-m", "put", "-e", text] if text else []), url)


def omi(bench: Bench, text: str = "") -> str:
    verb, value = ("write", f"<value>{escape(text)}</value>") if text else ("read", "")
    envelope = f"""<omiEnvelope xmlns='http://www.opengroup.org/xsd/omi/2.0/' version='2.0' ttl='{PATIENCE}'>
      <{verb} msgformat='odf'><msg><Objects xmlns='http://www.opengroup.org/xsd/odf/2.0/'>
        <Object><id>plant</id><Object><id>7</id><InfoItem name='temp'>{value}</InfoItem></Object></Object>
      </Objects></msg></{verb}></omiEnvelope>"""
    answer = Api(bench, port=PORTS["omi"])(200, "POST", "/", envelope.encode(), "-H", "content-type: text/xml")
    return ElementTree.fromstring(answer.body).findtext(".//{*}value", "")


def onem2m(bench: Bench, text: str = "") -> str:
    request = (200, "GET", f"/heronry/{TOPIC}/la", None)
    if text:
        request = (201, "POST", f"/heronry/{TOPIC}", {"m2m:cin": {"con": text}}, "-H", "content-type: application/json;ty=4")
    return Api(bench, port=PORTS["onem2m"])(*request, "-H", "X-M2M-Origin: C1", "-H", "X-M2M-RI: 1").json()["m2m:cin"]["con"]


def output(*command: str) -> str:
    return subprocess.check_output(command, encoding="utf-8", timeout=PATIENCE).removesuffix("\n")


def check_each_reads_what_each_has_written(bench: Bench) -> None:
    listeners = [f"gateway.{name}.listen={bench.host}:{port}" for name, port in PORTS.items()]
    node, api = single(bench, "gateway.presence_observers=juliet@localhost", *listeners)

    async def compare() -> None:
        client = await xmpp(node, "romeo", "xep_0060")
        service = client.plugin["xep_0060"]

        async def pubsub(text: str = "") -> str:
            if text:
                payload = ElementTree.fromstring(f"<payload xmlns='urn:heronry:payload:0' retain='true'>{escape(text)}</payload>")
                await service.publish("pubsub.localhost", TOPIC, payload=payload)
            return (await service.get_items("pubsub.localhost", TOPIC, max_items=1)).xml.findtext(".//{*}payload")

        protocols = {each.__name__: partial(to_thread, each, bench) for each in (mqtt, http, coap, omi, onem2m)}
        protocols["xmpp"] = pubsub
        for writer, write in protocols.items():
            text = f'21.50 °C <"&> by {writer}'
            await write(text)
            values = {reader: await read() for reader, read in protocols.items()}
            assert values == dict.fromkeys(protocols, text), values
        await client.leave()

    asyncio.run(compare())

    # A value that is neither acknowledged nor stored, and its device's connection, as server-sent events.
    events = api.events(f"topic={TOPIC}&connections=true")
    output("mosquitto_pub", "-h", bench.host, "-u", "romeo", "-P", PASSWORD, "-i", "sensor", "-t", TOPIC, "-m", "22")
    expected = {("connected", "sensor"), ("value", "22"), ("disconnected", "sensor")}
    while expected:
        event = events.next()
        expected.discard((event["type"], event.get("resource", event.get("text"))))
    assert http(bench) == "22"


if __name__ == "__main__":
    run(globals())
