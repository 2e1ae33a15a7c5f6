"""Checks of what docs/messaging/other-domains.md describes, between servers. checks.py runs them."""

import re
from pathlib import Path
from xml.etree.ElementTree import Element

from network import certificate, serve_names
from servers import Heronry, Prosody, start
from streams import Device, expect

A, B = "127.0.0.2", "127.0.0.3"
GUIDE = Path(__file__).resolve().parents[4] / "docs/messaging/other-domains.md"
MOOD = "http://jabber.org/protocol/mood"
CAPS = "<c xmlns='http://jabber.org/protocol/caps' hash='sha-1' node='urn:example' ver='/NbNO4gwnn0R9H4XngG3nLZ3mM4='/>"
INFO = f"""<query xmlns='http://jabber.org/protocol/disco#info' node='urn:example#/NbNO4gwnn0R9H4XngG3nLZ3mM4='>
    <identity category='client' type='pc' name='Romeos phone'/>
    <feature var='http://jabber.org/protocol/disco#info'/><feature var='{MOOD}+notify'/></query>"""


async def two_domains() -> None:
    """Names and certificates of a.example and b.example, with their services."""
    for domain in ["a.example", "b.example"]:
        certificate(domain, f"DNS:{domain},DNS:*.{domain}")
    await serve_names(f"a A {A}\n*.a A {A}\nb A {B}\n*.b A {B}\n")


async def gets(device: Device, path: str) -> Element:
    """The next stanza that matches an XPath. Questions for the device's capabilities are answered meanwhile."""
    while True:
        stanza = await device.next()
        if stanza.get("type") == "get":
            device.send(f"<iq type='result' id='{stanza.get('id')}' to='{stanza.get('from')}'>{INFO}</iq>")
        if stanza.find(path) is not None:
            return stanza


def pubsub(to: str, request: str) -> str:
    """A request to a pubsub service."""
    return f"<iq type='set' id='p' to='{to}'><pubsub xmlns='http://jabber.org/protocol/pubsub'>{request}</pubsub></iq>"


def publish(to: str, node: str, item: str) -> str:
    """A request that publishes an item with this id."""
    return pubsub(to, f"<publish node='{node}'><item id='{item}'><mood xmlns='{MOOD}'/></item></publish>")


def form(fields: dict[str, str]) -> str:
    """A submitted form."""
    content = "".join(f"<field var='{var}'><value>{value}</value></field>" for var, value in fields.items())
    return f"<x xmlns='jabber:x:data' type='submit'>{content}</x>"


async def contacts() -> None:
    """Subscriptions, probes, PEP and a room, with an account at Prosody."""
    await two_domains()
    ours, theirs = Heronry("a.example", A), Prosody("b.example", B, external=True)
    await start(ours, theirs)
    here, there = await ours.device(), await theirs.device()
    pairs = [(here, "meter@a.example", there, "meter@b.example"), (there, "meter@b.example", here, "meter@a.example")]
    for device, account, _, _ in pairs:
        expect(await device.ask(publish(account, MOOD, account)), "result")
        device.send("<presence/>")
    for device, account, other, contact in pairs:
        device.send(f"<presence type='subscribe' to='{contact}'/>")
        await gets(other, ".[@type='subscribe']")
        other.send(f"<presence type='subscribed' to='{account}'/>")
        await gets(device, f".[@from='{other.jid}']")
    for device, _, other, contact in pairs:
        device.send("<presence type='unavailable'/>")
        await gets(other, f".[@from='{device.jid}'][@type='unavailable']")
        device.send("<presence/>")
        await gets(device, f".[@from='{other.jid}']")
        device.send(f"<presence>{CAPS}</presence>")
        await gets(device, f".//{{*}}item[@id='{contact}']")
        other.send(publish(contact, MOOD, f"{contact} again"))
        await gets(device, f".//{{*}}item[@id='{contact} again']")
    for device, nick in [(here, "here"), (there, "there")]:
        device.send(f"<presence to='hall@conference.a.example/{nick}'><x xmlns='http://jabber.org/protocol/muc'/></presence>")
        await gets(device, ".//{*}status[@code='110']")
        if device is here:
            owner = f"<query xmlns='http://jabber.org/protocol/muc#owner'>{form({})}</query>"
            here.send(f"<iq type='set' id='open' to='hall@conference.a.example'>{owner}</iq>")
            expect(await gets(here, ".[@id='open']"), "result")
    there.send("<message type='groupchat' to='hall@conference.a.example'><body>Good morrow</body></message>")
    for device in [here, there]:
        await gets(device, "{*}body[.='Good morrow']")


async def partners() -> None:
    """A node of a partner is found by its tag, chained, and subscribed to by several accounts."""
    await two_domains()
    a, b = Heronry("a.example", A, {"federation.allow": ["b.example"]}), Heronry("b.example", B)
    await start(a, b)
    here, there = await a.device(), await b.device()
    ours, theirs, tag = "pubsub.a.example", "pubsub.b.example", {"heronry#tags": "P-101"}
    config = form(tag | {"pubsub#send_last_published_item": "on_sub"})
    expect(await there.ask(pubsub(theirs, f"<create node='OHR'/><configure>{config}</configure>")), "result")
    expect(await there.ask(publish(theirs, "OHR", "0")), "result")
    expect(await there.ask(pubsub(ours, "<create node='squatter'/>")), "forbidden")

    query = f"<query xmlns='jabber:iq:search'>{form(tag | {'heronry#partners': '1'})}</query>"
    found = await here.ask(f"<iq type='set' id='s' to='{ours}'>{query}</iq>")
    assert [value.text for value in found.iterfind(".//{*}item/*/*") if value.text] == ["OHR", theirs]

    expect(await here.ask(pubsub(ours, "<create node='weather'/>")), "result")
    expect(await here.ask(pubsub(ours, f"<subscribe node='weather' jid='{here.jid}'/>")), "result")
    command = re.search(r"```xml\n(.*?)```", GUIDE.read_text(), re.DOTALL)[1]
    expect(await here.ask(command.replace("example.org", "a.example").replace("example.net", "b.example")), "result")
    await gets(here, ".//{*}item[@id='0']")
    direct = [await a.device("lamp"), await a.device("blind")]
    for device in direct:
        device.send(pubsub(theirs, f"<subscribe node='OHR' jid='{device.jid}'/>"))
        expect(await gets(device, ".[@id='p']"), "result")
    for item in "12345":
        expect(await there.ask(publish(theirs, "OHR", item)), "result")
        notifications = [await gets(device, f".//{{*}}item[@id='{item}']") for device in [here, *direct]]
    assert notifications[0].find(".//{*}address[@type='ofrom']").get("jid") == theirs
    assert notifications[1].find(".//{*}address[@type='bcc']") is not None, "the notification was not multicast"
