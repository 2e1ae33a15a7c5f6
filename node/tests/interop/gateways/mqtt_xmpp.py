"""MQTT and XMPP meet: mosquitto_pub and paho on one side, slixmpp on the other."""

import asyncio
import base64
import subprocess
from argparse import Namespace
from xml.etree.ElementTree import Element, fromstring

from client import Client, run
from mqtt_client import HOST, PATIENCE, Device

SERVICE = "pubsub.localhost"
NS = "urn:heronry:payload:0"


def mosquitto_pub(topic: str, payload: bytes, *flags: str) -> None:
    command = ["mosquitto_pub", "-h", HOST, "-u", "juliet", "-P", "wherefore", "-t", topic, "-s", *flags]
    subprocess.run(command, input=payload, check=True, timeout=PATIENCE)


async def romeo(options: Namespace) -> Client:
    client = Client(options, "romeo")
    client.register_plugin("xep_0060")
    assert await client.log_in() == "session_start"
    return client


async def latest(client: Client, topic: str) -> Element:
    answer = await client.plugin["xep_0060"].get_items(SERVICE, topic, max_items=1, timeout=PATIENCE)
    return answer.xml.find(f".//{{{NS}}}payload")


async def slixmpp_reads_and_follows_what_mosquitto_pub_sends(options: Namespace) -> None:
    client = await romeo(options)
    mosquitto_pub("plant/7/temp", "<21.5 °C>".encode(), "-q", "1")
    assert (await latest(client, "plant/7/temp")).text == "<21.5 °C>"

    events: asyncio.Queue[str] = asyncio.Queue()
    client.add_event_handler("pubsub_publish", lambda event: events.put_nowait(event.xml.findtext(f".//{{{NS}}}payload")))
    await client.plugin["xep_0060"].subscribe(SERVICE, "plant/7/temp", timeout=PATIENCE)
    mosquitto_pub("plant/7/temp", b"22")
    while await asyncio.wait_for(events.get(), PATIENCE) != "22":
        pass
    await client.leave()


async def bytes_travel_as_base64_with_their_type(options: Namespace) -> None:
    client = await romeo(options)
    mosquitto_pub("camera", b"\x89PNG\0", "-q", "1", "-V", "5", "-D", "publish", "content-type", "image/png")
    payload = await latest(client, "camera")
    assert (payload.get("type"), payload.get("encoding")) == ("image/png", "base64")
    assert base64.b64decode(payload.text) == b"\x89PNG\0"

    device = Device().connect().subscribe("screen/#")
    await client.plugin["xep_0060"].publish(SERVICE, "screen/1", payload=payload, timeout=PATIENCE)
    message = device.message()
    assert (message.topic, message.payload, message.properties.ContentType) == ("screen/1", b"\x89PNG\0", "image/png")
    await client.plugin["xep_0060"].publish(SERVICE, "screen/1", payload=fromstring("<on xmlns='urn:a'/>"), timeout=PATIENCE)
    assert fromstring(device.message().payload).tag == "{urn:a}on"
    await client.leave()


async def a_message_reaches_a_device_and_is_answered(options: Namespace) -> None:
    client = await romeo(options)
    device = Device("lamp").connect().subscribe("$xmpp/from/#")
    for count, to in enumerate(("juliet@localhost/lamp", "juliet@localhost"), 1):
        client.send_message(to, "on", mtype="chat")
        message = await asyncio.to_thread(device.message)
        assert (message.topic, message.payload) == ("$xmpp/from/romeo@localhost/test", b"on")
        device.publish(message.topic.replace("from", "to", 1), "done")
        assert await client.has(count) == ["done"] * count
    await client.leave()


CHECKS = [
    slixmpp_reads_and_follows_what_mosquitto_pub_sends,
    bytes_travel_as_base64_with_their_type,
    a_message_reaches_a_device_and_is_answered,
]

if __name__ == "__main__":
    asyncio.run(run(CHECKS))
