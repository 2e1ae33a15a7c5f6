"""slixmpp's plugins for XEP-0323 and XEP-0325 at both ends of the bridge: juliet is the thing, romeo its owner."""

import asyncio
from xml.etree import ElementTree

from client import PATIENCE, Client, run
from slixmpp.plugins.xep_0323.device import Device as Sensor
from slixmpp.plugins.xep_0325.device import Device as Actuator
from slixmpp.xmlstream.handler import Callback
from slixmpp.xmlstream.matcher import MatchXPath

SERVICE, TWIN = "things.localhost", "juliet@things.localhost"
SD, CTR = "urn:nfi:iot:sd:1.0", "urn:nfi:iot:ctr:1.0"


async def ask(client, type_, to, xml):
    iq = client.make_iq(id=client.new_id(), ito=to, itype=type_)
    iq.append(ElementTree.fromstring(xml))
    return (await iq.send(timeout=PATIENCE)).xml


def inbox(client, stanza, payload):
    """A queue of the stanzas that have this payload."""
    queue = asyncio.Queue()
    client.register_handler(Callback(payload, MatchXPath(f"{{jabber:client}}{stanza}/{payload}"), queue.put_nowait))
    return queue


async def take(queue):
    return await asyncio.wait_for(queue.get(), PATIENCE)


def answer(request, xml):
    result = request.reply()
    result.append(ElementTree.fromstring(xml))
    result.send()


async def pair(options, generation):
    """A thing that has accepted the bridge in a generation, and its owner."""
    thing, owner = Client(options, "juliet"), Client(options, "romeo")
    for client, verb in ((thing, "register"), (owner, "mine")):
        client.register_plugin("xep_0323", {"threaded": False})
        client.register_plugin("xep_0325", {"threaded": False})
        assert await client.log_in() == "session_start"
        await ask(client, "set", SERVICE, f"<{verb} xmlns='urn:xmpp:iot:discovery'><str name='KEY' value='k'/></{verb}>")
    await ask(thing, "set", SERVICE, f"<bridge xmlns='urn:heronry:things:0' generation='{generation}'/>")
    return thing, owner


async def read(owner):
    """Name, value and unit of the fields that xep_0323 reads at the twin."""
    events = asyncio.Queue()
    owner["xep_0323"].request_data(owner.boundjid, TWIN, lambda **event: events.put_nowait(event))
    heard = [await take(events) for _ in range(3)]
    assert [event["result"] for event in heard] == ["accepted", "fields", "done"], heard
    return [(field["name"], field["value"], field["unit"]) for field in heard[1]["fields"]]


async def the_plugins_read_and_set_a_newer_thing_and_read_its_twin(options):
    thing, owner = await pair(options, "nfi")
    reads, sets = inbox(thing, "iq", f"{{{SD}}}req"), inbox(thing, "iq", f"{{{CTR}}}set")
    reading = asyncio.ensure_future(read(owner))
    request = await take(reads)
    values = "<ts v='2026-01-02T03:04:05Z'><q n='Wärme' v='21.50' u='°C' m='true'/></ts>"
    answer(request, f"<resp xmlns='{SD}' id='{request.xml[0].get('id')}'>{values}</resp>")
    assert await reading == [("Wärme", "21.50", "°C")]

    events = asyncio.Queue()
    owner["xep_0325"].set_request(owner.boundjid, TWIN, lambda **event: events.put_nowait(event), [("Level", "int", "7")])
    request = await take(sets)
    assert request.xml.find(f".//{{{CTR}}}i").attrib == {"n": "Level", "v": "7"}
    answer(request, f"<resp xmlns='{CTR}'/>")
    assert (await take(events))["result"] == "OK"

    await thing.leave()
    assert await read(owner) == [("Wärme", "21.50", "°C")]
    await owner.leave()


async def a_newer_caller_reads_and_sets_the_devices_of_the_plugins(options):
    thing, owner = await pair(options, "xep")
    sensor, actuator = Sensor("hall"), Actuator("hall")
    sensor._add_field("Power", "numeric", "W")
    sensor._add_field_momentary_data("Power", "239.40")
    actuator._add_control_field("Level", "int", "0")
    thing["xep_0323"].register_node("hall", sensor, PATIENCE)
    thing["xep_0325"].register_node("hall", actuator, PATIENCE)

    readouts = inbox(owner, "message", f"{{{SD}}}resp")
    await ask(owner, "get", TWIN, f"<req xmlns='{SD}' id='a' m='true'/>")
    field = (await take(readouts)).xml.find(f".//{{{SD}}}nd[@id='hall']//{{{SD}}}q")
    assert field.attrib == {"n": "Power", "v": "239.40", "u": "W", "m": "true"}, field.attrib

    result = await ask(owner, "set", TWIN, f"<set xmlns='{CTR}'><i n='Level' v='9'/></set>")
    assert [parameter.get("n") for parameter in result[0]] == ["Level"]
    assert actuator._get_field_value("Level") == "9"
    await thing.leave()
    await owner.leave()


CHECKS = (
    the_plugins_read_and_set_a_newer_thing_and_read_its_twin,
    a_newer_caller_reads_and_sets_the_devices_of_the_plugins,
)

if __name__ == "__main__":
    asyncio.run(run(CHECKS))
