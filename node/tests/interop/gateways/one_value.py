"""One topic, six protocols: what each writes, all read."""

import asyncio
import base64
import subprocess
import time
from asyncio import to_thread
from functools import partial
from xml.etree import ElementTree
from xml.sax.saxutils import escape

import amqp_client
from aiocoap import DELETE, GET, PUT
from bench import PASSWORD, PATIENCE, Bench, run, until, xmpp
from coap_clients import Udp, login
from curl import Api, single
from m2m_clients import Mca

TOPIC = "plant/7/temp"
PORTS = {"mqtt": 1883, "coap": 5683, "omi": 8081, "onem2m": 8082, "amqp": 5672}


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


def all_gateways(bench: Bench) -> Api:
    return single(bench, *(f"gateway.{name}.listen={bench.host}:{port}" for name, port in PORTS.items()))[1]


def mosquitto(bench: Bench, program: str, *flags: str) -> str:
    return output(f"mosquitto_{program}", "-V", "5", "-h", bench.host, "-u", "juliet", "-P", PASSWORD, "-q", "1", *flags)


def readers_with_a_value(bench: Bench) -> set[str]:
    # Retained values come in the order of the subscriptions.
    mosquitto(bench, "pub", "-r", "-t", "end", "-m", "1")
    device = Udp(bench)
    device.send(GET, f"ps/{TOPIC}")
    has_value = {
        "mqtt": mosquitto(bench, "sub", "-t", TOPIC, "-t", "end", "-C", "1", "-F", "%t") == TOPIC,
        "http": Api(bench).attempt("GET", f"/v1/topics/{TOPIC}").status != 404,
        "coap": device.receive().code.dotted != "4.04",
        "omi": omi(bench) != "",
        "onem2m": Mca(bench, port=PORTS["onem2m"]).attempt("GET", f"{TOPIC}/la")[0] != 4004,
    }
    return {reader for reader, has in has_value.items() if has}


def check_a_value_expires_and_is_deleted_for_all(bench: Bench) -> None:
    api, mca, path = all_gateways(bench), Mca(bench, port=PORTS["onem2m"]), f"/v1/topics/{TOPIC}"
    expiry = ["-D", "publish", "message-expiry-interval", "1"]

    def soon() -> str:
        return time.strftime("%Y%m%dT%H%M%S", time.gmtime(time.time() + 3))

    endings = [
        lambda: mosquitto(bench, "pub", "-r", "-t", TOPIC, "-m", "brief", *expiry),
        lambda: amqp_client.send(bench, TOPIC, b"brief", ttl=1000),
        lambda: api(200, "PUT", f"{path}?expires_in=1", b"brief"),
        lambda: Udp(bench, f"{login()}&expires_in=1")("2.04", PUT, f"ps/{TOPIC}", b"brief"),
        lambda: mca.create(TOPIC, "cin", con="brief", et=soon()),
        lambda: mosquitto(bench, "pub", "-r", "-t", TOPIC, "-n"),
        lambda: api(204, "DELETE", f"{path}?id=current"),
    ]
    for ending in endings:
        api(200, "PUT", path, b"lasting")
        assert len(readers_with_a_value(bench)) == 5
        ending()
        until(lambda: not readers_with_a_value(bench))
    # The history has what was replaced, and nothing that has ended.
    assert [value["text"] for value in api(200, "GET", f"/v1/history/{TOPIC}").json()["values"]] == ["lasting"] * 5
    assert len(api(200, "GET", f"/v1/history/{TOPIC}?limit=1").json()["values"]) == 1
    assert mca.get(TOPIC)["cni"] == 5
    api(200, "PUT", path, b"lasting")
    Udp(bench)("2.02", DELETE, f"ps/{TOPIC}")
    assert not readers_with_a_value(bench)


def check_bytes_type_and_time_left_are_the_same(bench: Bench) -> None:
    api, mca, path = all_gateways(bench), Mca(bench, port=PORTS["onem2m"]), f"/v1/topics/{TOPIC}"
    for body, kind, number in [(bytes(range(256)), "image/png", 23), (b" a\r\n\t", "text/plain", 0)]:
        receiver = amqp_client.Receiver(bench, TOPIC, "accept")
        amqp_client.send(bench, TOPIC, body, content_type=kind, ttl=600_000)
        message = receiver.next()
        assert (message["body"], message["content_type"]) == (body.hex(), kind) and 500_000 < message["ttl"] <= 600_000
        data, content_type, left = mosquitto(bench, "sub", "-t", TOPIC, "-C", "1", "-F", "%x %C %E").split()
        assert (data, content_type) == (body.hex(), kind) and 500 < int(left) <= 600
        read = api(200, "GET", path)
        assert (read.body, read.headers["content-type"]) == (body, [kind])
        content = Udp(bench)("2.05", GET, f"ps/{TOPIC}")
        assert (content.payload, content.opt.content_format) == (body, number)
        instance = mca.get(f"{TOPIC}/la")
        content_type, encoding = instance["cnf"].split(":")
        assert (instance["con"].encode() if encoding == "0" else base64.b64decode(instance["con"]), content_type) == (body, kind)


if __name__ == "__main__":
    run(globals())
