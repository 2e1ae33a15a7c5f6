"""O-MI over XMPP with slixmpp, registration (XEP-0100), things, and a second broker as a partner."""

import asyncio
import re
from pathlib import Path
from xml.etree import ElementTree

from bench import PASSWORD, PATIENCE, Bench, Client, Node, run, until, xmpp
from omi_peer import PORT, Peer, Response, odf, request, result, settings, single
from slixmpp.exceptions import IqError
from slixmpp.plugins.xep_0323.device import Device as Sensor
from slixmpp.plugins.xep_0325.device import Device as Actuator
from things import ask, inbox, take

PAGE = Path(__file__).parents[4] / "docs/connect/omi.md"
NODE, PARTNER = "omi.localhost", "acme@omi.localhost"


class User:
    """A slixmpp client that sends envelopes in iqs."""

    def __init__(self, bench: Bench, client: Client) -> None:
        self.client, self.envelope = client, Peer(bench).envelope

    async def send(self, to: str, content: str, ttl: int = 0, attributes: str = "") -> Response:
        answer = await ask(self.client, "set", to, self.envelope(content, ttl, attributes))
        return Response(ElementTree.tostring(answer[0]))

    async def register(self, to: str, name: str, password: str = PASSWORD) -> str:
        fields = f"<username>{name}</username><password>{password}</password>"
        try:
            return (await ask(self.client, "set", to, f"<query xmlns='jabber:iq:register'>{fields}</query>")).get("type")
        except IqError as error:
            return error.condition


async def the_node(bench: Bench, user: User) -> None:
    client, http, read = user.client, Peer(bench, "romeo"), request("read", odf("hall/t"))
    info = (await client.plugin["xep_0030"].get_info(NODE))["disco_info"]
    assert [identity[0] for identity in info["identities"]] == ["gateway"] and "jabber:iq:register" in info["features"]
    http.write("hall/t", 1)
    (await user.send(NODE, read)).expect(401)
    assert (await user.send(NODE, read, attributes=f"authorization='{http.authorization}'")).values == ["1"]
    assert await user.register(NODE, "juliet", "wrong") == "not-acceptable"
    assert await user.register(NODE, "juliet") == "result"
    await asyncio.to_thread(until, lambda: client.client_roster[NODE]["subscription"] == "both" and client.client_roster[NODE].resources)
    form = (await client.plugin["xep_0077"].get_registration(NODE))["register"]
    assert (form["registered"], form["username"], form["password"]) == (True, "juliet", "")

    pushes = inbox(client, "message", "{http://www.opengroup.org/xsd/omi/2.0/}omiEnvelope")
    message = client.make_message(NODE)
    message.append(ElementTree.fromstring(user.envelope(request("read", odf("hall/t"), interval=-1, callback=0), -1)))
    message.send()
    id_ = Response(ElementTree.tostring((await take(pushes)).xml[0])).expect(200).id
    http.write("hall/t", 2)
    pushed = Response(ElementTree.tostring((await take(pushes)).xml[0]))
    assert (pushed.id, pushed.values) == (id_, ["2"])
    http.read("hall/t", callback="xmpp:juliet@localhost").expect(200)
    await asyncio.to_thread(until, lambda: any(client.bodies))
    assert Response(client.bodies[-1]).values == ["2"]

    id_ = http.read("juliet/mood", -1, targetType="device").id
    assert (await user.send(NODE, read)).names == ["t", "mood"]
    await user.send(NODE, result("juliet/mood", "fine"))
    assert http.poll(id_).values == ["fine"]
    for name in "abc":
        http.write(f"large/{name}", "x" * 900_000).expect(200)
    (await user.send(NODE, request("read", odf("large/")))).expect(413)
    await client.plugin["xep_0077"].cancel_registration(NODE)
    (await user.send(NODE, read)).expect(401)


async def the_partner(bench: Bench, user: User, url: str) -> None:
    read = request("read", odf("trucks/7/speed"))
    assert [item[0] for item in (await user.client.plugin["xep_0030"].get_items(NODE))["disco_items"]["items"]] == [PARTNER]
    (await user.send(PARTNER, read)).expect(401)
    assert await user.register(PARTNER, "romeo", "wrong") == "not-acceptable"
    assert await user.register(PARTNER, "romeo") == "result"
    (await user.send(PARTNER, request("write", odf("trucks/7/speed", "<value>0</value>")))).expect(200)
    assert Peer(bench).read("trucks/7/speed", node=url).values == ["0"]
    Peer(bench, "romeo").read("trucks/7/speed", node=url).expect(401)


def the_mirror(here: Peer, there: Peer, partner: Node) -> None:
    until(lambda: here.read("acme/trucks/").values == ["80"])
    there.write("trucks/8/speed", 60)
    until(lambda: here.read("acme/trucks/").values == ["80", "60"])
    here.write("plant/7/temp", 1)
    until(lambda: there.read("plant/7/temp").values == ["1"])
    assert there.read("plant/7/temp", node="xmpp:heronry@localhost").values == ["1"]
    there.read("acme/", node="xmpp:heronry@localhost").expect(403)
    partner.kill()
    here.write("plant/7/temp", 2)
    partner.start().ready()
    until(lambda: there.read("plant/7/temp").values == ["2"])


def check_the_configuration_of_the_manual(bench: Bench) -> None:
    url, file = f"http://{bench.host}:{PORT + 1}/", bench.directory / "heronry.toml"
    toml = "".join(re.findall("```toml(.*?)```", PAGE.read_text(), re.DOTALL))
    toml = toml.replace("127.0.0.1", bench.host).replace('"5s"', '"200ms"')
    file.write_text(re.sub('url = ".*"', f'url = "{url}"', toml))
    partner, there = Node(bench, 1, *settings(bench, PORT + 1)).start(), Peer(bench, port=PORT + 1)
    bench.single().kill()  # The mirror's account has to exist.
    partner.ready().with_accounts().command("user", "add", "heronry@localhost", "--password", "given-by-acme")
    there.write("trucks/7/speed", 80).expect(200)
    node = Node(bench, 0, *settings(bench))
    node.flags.append(f"--config={file}")
    node.start().ready()
    assert not re.search("given-by-acme|change-me", node.command("config", "show"))
    the_mirror(Peer(bench), there, partner)
    until(lambda: node.metric("heronry_component_connections"))

    async def over_xmpp() -> None:
        user = User(bench, await xmpp(node, "juliet"))
        user.client.register_plugin("xep_0077")
        await user.client.get_roster()
        await the_node(bench, user)
        await the_partner(bench, user, url)
        await user.client.leave()

    asyncio.run(over_xmpp())


async def access(owner: Peer, fridge: Peer, juliet: Client, romeo: Client) -> None:
    def queued() -> str:
        return owner.read("romeo/t", -1, targetType="device").expect(202).id

    id_ = queued()
    assert fridge.write("romeo/t", 1).piggyback is None
    owner.poll(id_).expect(403)
    await juliet.get_roster()
    juliet.send_presence_subscription("romeo@localhost")
    await asyncio.to_thread(until, lambda: juliet.client_roster["romeo@localhost"]["to"])
    id_ = queued()
    assert [fridge.write("romeo/t", 1).id for _ in range(2)] == [id_, id_], "it is repeated until it is answered"
    await romeo.plugin["xep_0191"].block("juliet@localhost")
    assert fridge.write("romeo/t", 1).piggyback is None
    owner.poll(id_).expect(403)
    await romeo.plugin["xep_0191"].unblock("juliet@localhost")

    id_ = owner.read("romeo/t", -1, interval=-1).expect(200).id
    await romeo.plugin["xep_0060"].modify_affiliations("pubsub.localhost", "romeo/t", [("juliet@localhost", "outcast")])
    fridge.write("romeo/t", "private")
    assert owner.poll(id_).values == owner.read("romeo/").values == owner.read("romeo/t").expect(403).values == []
    owner.write("romeo/t", 2).expect(403)


async def thing(owner: Peer, juliet: Client, romeo: Client) -> None:
    sensor, actuator = Sensor("hall"), Actuator("hall")
    sensor._add_field("Power", "numeric", "W")
    sensor._add_field_momentary_data("Power", "239.40")
    actuator._add_control_field("Level", "int", "0")
    for plugin, device in [("xep_0323", sensor), ("xep_0325", actuator)]:
        romeo.register_plugin(plugin, {"threaded": False})
        romeo.plugin[plugin].register_node("hall", device, PATIENCE)
    for client, verb in [(romeo, "register"), (juliet, "mine")]:
        await ask(client, "set", "things.localhost", f"<{verb} xmlns='urn:xmpp:iot:discovery'><str name='KEY' value='k'/></{verb}>")
    await ask(romeo, "set", "things.localhost", "<bridge xmlns='urn:heronry:things:0' generation='xep'/>")
    assert (await asyncio.to_thread(owner.read, "romeo/Power", targetType="device")).values == ["239.40"]
    order = request("write", odf("romeo/Level", "<value type='xs:int'>9</value>"), targetType="device")
    (await asyncio.to_thread(owner.send, order)).expect(200)
    assert actuator._get_field_value("Level") == "9"


def check_rights_and_things(bench: Bench) -> None:
    node, owner = single(bench, "gateway.omi.device_access=contacts", "gateway.omi.resend_after=0s")

    async def with_clients() -> None:
        clients = await xmpp(node, "juliet"), await xmpp(node, "romeo", "xep_0191", "xep_0060")
        await access(owner, Peer(bench, "romeo"), *clients)
        await thing(owner, *clients)
        await asyncio.gather(*(client.leave() for client in clients))

    asyncio.run(with_clients())


if __name__ == "__main__":
    run(globals())
