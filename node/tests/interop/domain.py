"""Services of the domain, as slixmpp uses them: TURN credentials, multicast, avatars, vCard4, invitations, limits.

Accounts juliet, romeo and admin of localhost must exist; everybody may invite, and the TURN secret is "north".
"""

import asyncio
import base64
import hmac
import time
from xml.etree.ElementTree import fromstring

from client import PATIENCE, Client, run
from slixmpp.exceptions import IqError
from slixmpp.xmlstream.handler import Callback
from slixmpp.xmlstream.matcher import MatchXPath

HOST = "localhost"
EXTDISCO = "urn:xmpp:extdisco:2"


async def session(options, name, *plugins):
    client = Client(options, name)
    for plugin in plugins:
        client.register_plugin(plugin)
    assert await client.log_in() == "session_start"
    return client


async def ask(client, xml, kind="get"):
    request = client.make_iq(id=client.new_id(), ito=HOST, itype=kind)
    request.append(fromstring(xml))
    return (await request.send(timeout=PATIENCE)).xml


async def turn_credentials_verify_with_the_shared_secret(options):
    romeo = await session(options, "romeo")
    [[stun, turn]] = await ask(romeo, f"<services xmlns='{EXTDISCO}'/>")
    assert stun.attrib == {"type": "stun", "host": "relay.example", "port": "3478", "transport": "udp"}
    credentials = f"<credentials xmlns='{EXTDISCO}'><service type='turn' host='%s'/></credentials>"
    [[asked]] = await ask(romeo, credentials % "relay.example")
    [[unrestricted]] = await ask(romeo, credentials.replace("'turn'", "'stun'") % "relay.example")
    assert unrestricted.attrib == stun.attrib
    [[selected]] = await ask(romeo, f"<services xmlns='{EXTDISCO}' type='turn'/>")
    for service in (turn, asked, selected):
        username = service.get("username")
        assert base64.b64decode(service.get("password")) == hmac.digest(b"north", username.encode(), "sha1")
        assert 11 * 3600 < int(username.split(":")[0]) - time.time() <= 12 * 3600
    [unknown] = await asyncio.gather(ask(romeo, credentials % "other.example"), return_exceptions=True)
    assert isinstance(unknown, IqError) and unknown.condition == "item-not-found", unknown
    await romeo.leave()


async def multicast_reaches_the_present_and_the_absent_within_its_limit(options):
    romeo, juliet = await session(options, "romeo", "xep_0033"), await session(options, "juliet")
    for body, others in (("too many", range(49)), ("good night", ())):
        message = romeo.make_message(HOST, body)
        for name in ("juliet", "admin", *others):
            message["addresses"].add_address(atype="to", jid=f"{name}@{HOST}")
        message.send()
    _, refusal = await romeo.happens("message_error")
    assert refusal["error"]["condition"] == "not-acceptable", refusal
    assert await juliet.has(1) == ["good night"]
    admin = await session(options, "admin")
    assert await admin.has(1) == ["good night"]
    await asyncio.gather(romeo.leave(), juliet.leave(), admin.leave())


async def an_avatar_is_converted_both_ways(options):
    juliet, romeo = [await session(options, name, "xep_0054", "xep_0084") for name in ("juliet", "romeo")]
    avatars, vcards = juliet.plugin["xep_0084"], juliet.plugin["xep_0054"]
    vcard = vcards.make_vcard()
    vcard["PHOTO"]["TYPE"], vcard["PHOTO"]["BINVAL"] = "image/png", b"first"
    await vcards.publish_vcard(vcard)
    result = await romeo.plugin["xep_0084"].retrieve_avatar(juliet.boundjid.bare, avatars.generate_id(b"first"))
    assert result["pubsub"]["items"]["item"]["avatar_data"]["value"] == b"first"
    await avatars.publish_avatar(b"second")
    await avatars.publish_avatar_metadata({"id": avatars.generate_id(b"second"), "type": "image/png", "bytes": 6})
    result = await romeo.plugin["xep_0054"].get_vcard(juliet.boundjid.bare)
    assert result["vcard_temp"]["PHOTO"]["BINVAL"] == b"second"
    await asyncio.gather(romeo.leave(), juliet.leave())


async def a_vcard4_is_published_and_retrieved(options):
    juliet = await session(options, "juliet", "xep_0292")
    await juliet.plugin["xep_0292"].publish_vcard(full_name="Juliet Capulet")
    result = await juliet.plugin["xep_0292"].retrieve_vcard(juliet.boundjid.bare)
    assert result.xml.findtext(".//{*}fn/{*}text") == "Juliet Capulet", result
    await juliet.leave()


async def an_invitee_registers_and_is_a_contact(options):
    romeo = await session(options, "romeo", "xep_0050")
    result = await romeo.plugin["xep_0050"].send_command(HOST, "urn:xmpp:invite#invite")
    address, token, ibr = result["command"]["form"].get_values()["uri"].split(";")
    assert (address, ibr) == ("xmpp:romeo@localhost?roster", "ibr=y")
    mercutio = Client(options, "mercutio")
    mercutio.register_plugin("xep_0077", {"force_registration": True})

    async def register(_):
        preauth = f"<preauth xmlns='urn:xmpp:pars:0' token='{token.removeprefix('preauth=')}'/>"
        # Before a session, slixmpp holds back the stanzas that it does not know.
        mercutio.send_raw(f"<iq type='set' id='preauth'>{preauth}</iq>")
        request = mercutio.make_iq_set()
        request["register"]["username"], request["register"]["password"] = "mercutio", "wherefore"
        await request.send()

    mercutio.add_event_handler("register", register)
    assert await mercutio.log_in() == "session_start"
    for client, contact in ((romeo, mercutio), (mercutio, romeo)):
        await client.get_roster()
        assert client.client_roster[contact.boundjid.bare]["subscription"] == "both"
    await asyncio.gather(romeo.leave(), mercutio.leave())


async def stream_features_state_the_limits(options):
    romeo, features = Client(options, "romeo"), []
    romeo.register_handler(Callback("limits", MatchXPath(f"{{{romeo.stream_ns}}}features"), features.append))
    assert await romeo.log_in() == "session_start"
    sizes = [int(offer.xml.findtext("{urn:xmpp:stream-limits:0}limits/{*}max-bytes")) for offer in features]
    assert sizes[0] < sizes[-1] == 2176 << 10, sizes
    await romeo.leave()


CHECKS = [
    turn_credentials_verify_with_the_shared_secret,
    multicast_reaches_the_present_and_the_absent_within_its_limit,
    an_avatar_is_converted_both_ways,
    a_vcard4_is_published_and_retrieved,
    an_invitee_registers_and_is_a_contact,
    stream_features_state_the_limits,
]


if __name__ == "__main__":
    asyncio.run(run(CHECKS))
