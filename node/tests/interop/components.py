"""Components of others against a broker that is configured as docs/connect/components.md says: biboumi, and slixmpp's."""

import asyncio
import re
import tempfile
from pathlib import Path
from xml.etree import ElementTree

from client import PATIENCE, Client, run
from slixmpp import JID, ComponentXMPP
from slixmpp.exceptions import IqError
from slixmpp.xmlstream.handler import Callback
from slixmpp.xmlstream.matcher import MatchXPath

PAGE = Path(__file__).parents[3] / "docs/connect/components.md"
DELEGATION = "urn:xmpp:delegation:2"
WEATHER = "urn:example:weather"


class Component(ComponentXMPP):
    """A connection of bots.localhost that answers each message with its own name."""

    happens = Client.happens

    def __init__(self, name="bot"):
        super().__init__("bots.localhost", "change-me-too")
        for plugin in ("xep_0030", "xep_0128", "xep_0199", "xep_0356"):
            self.register_plugin(plugin)
        self.add_event_handler("message", lambda message: message.reply(name).send())

    async def log_in(self, options, tls=False):
        self.enable_direct_tls, self.enable_plaintext = tls, not tls
        self.ca_certs = options.ca
        # The certificate is for the broker's domain, not for the component's.
        self.default_domain, self.tls_services = "localhost", {"xmpps-component"}
        self.connect(options.host, 5348 if tls else 5347)
        await self.happens("privileges_advertised")
        return self


async def until(attempt):
    """Repeats a request until it has a true result."""
    async with asyncio.timeout(PATIENCE):
        while True:
            try:
                if result := await attempt():
                    return result
            except IqError:
                pass
            await asyncio.sleep(0.1)


async def irc_server(reader, writer):
    """Just enough IRC for one channel, in which the nurse repeats what is said."""
    async for line in reader:
        command, _, rest = line.decode().strip().partition(" ")
        replies = {
            "USER": [":irc 001 juliet :Welcome"],
            "JOIN": [":juliet!j@h JOIN #verona", ":irc 353 juliet = #verona :juliet nurse", ":irc 366 juliet #verona :End"],
            "PRIVMSG": [f":nurse!n@h PRIVMSG {rest}"],
        }
        writer.writelines(f"{reply}\r\n".encode() for reply in replies.get(command, []))
    writer.close()


async def biboumi_bridges_an_irc_channel(options, juliet):
    heard = asyncio.Queue()
    juliet.add_event_handler("groupchat_message", heard.put_nowait)
    settings = re.search(r"```ini\n(.*?)```", PAGE.read_text(), re.DOTALL)[1].replace("127.0.0.1", options.host)
    server = await asyncio.start_server(irc_server, options.host, 6667)
    with tempfile.TemporaryDirectory() as directory:
        config = Path(directory, "biboumi.cfg")
        config.write_text(f"{settings}db_name={directory}/db\nlog_level=3\nidentd_port=0\nfixed_irc_server={options.host}\n")
        biboumi = await asyncio.create_subprocess_exec("biboumi", config)
        try:
            info = await until(lambda: juliet.plugin["xep_0030"].get_info("irc.localhost"))
            assert ("conference", "irc") in {identity[:2] for identity in info["disco_info"]["identities"]}
            await juliet.plugin["xep_0045"].join_muc_wait(JID("#verona@irc.localhost"), "juliet", timeout=PATIENCE)
            juliet.send_message("#verona@irc.localhost", "Anon!", mtype="groupchat")
            said = [await asyncio.wait_for(heard.get(), PATIENCE) for _ in range(2)]
            assert [(line["mucnick"], line["body"]) for line in said] == [("juliet", "Anon!"), ("nurse", "Anon!")]
        finally:
            biboumi.kill()
            await biboumi.wait()
            server.close()


async def connections_take_turns_with_and_without_tls(options, juliet):
    bots = [await Component("plain").log_in(options), await Component("tls").log_in(options, tls=True)]
    for _ in range(4):
        juliet.send_message("echo@bots.localhost", "Who is there?", mtype="chat")
    assert sorted(await juliet.has(4)) == ["plain", "plain", "tls", "tls"]
    for bot in bots:
        await bot.disconnect()


async def the_host_and_a_component_discover_each_other(options, juliet):
    bot = await Component().log_in(options)
    items = await juliet.plugin["xep_0030"].get_items("localhost")
    assert "bots.localhost" in {item[0] for item in items["disco_items"]["items"]}
    await juliet.plugin["xep_0199"].send_ping("bots.localhost")
    assert "mailto:abuse@localhost" in str(await bot.plugin["xep_0030"].get_info("localhost", ifrom=bot.boundjid))
    await bot.disconnect()


async def a_privileged_component_acts_for_an_account(options, juliet):
    bot = await Component().log_in(options)
    privileged = bot.plugin["xep_0356"]
    await privileged.set_roster("juliet@localhost", {"echo@bots.localhost": {"name": "Echo"}})
    assert (await juliet.get_roster())["roster"]["items"]["echo@bots.localhost"]["name"] == "Echo"
    assert "echo@bots.localhost" in (await privileged.get_roster("juliet@localhost"))["roster"]["items"]
    privileged.send_privileged_message(bot.make_message(juliet.boundjid, "A note", mfrom="juliet@localhost"))
    assert await juliet.has(1) == ["A note"]
    create = ElementTree.fromstring("<pubsub xmlns='http://jabber.org/protocol/pubsub'><create node='diary'/></pubsub>")
    await privileged.send_privileged_iq(bot.make_iq_set(create, ito="juliet@localhost", ifrom="juliet@localhost"))
    nodes = await juliet.plugin["xep_0030"].get_items("juliet@localhost")
    assert "diary" in {item[1] for item in nodes["disco_items"]["items"]}
    await bot.disconnect()


async def a_component_answers_for_the_host(options, juliet):
    def answer(iq):
        delegation = iq.xml[0]
        request = delegation[0][0]
        request.attrib.update({"type": "result", "to": request.get("from"), "from": request.get("to")})
        request[0].text = "sunny"
        iq.reply().append(delegation).send()

    async def is_advertised():
        return WEATHER in (await juliet.plugin["xep_0030"].get_info("localhost"))["disco_info"]["features"]

    bot = Component()
    bot.register_handler(Callback("delegated", MatchXPath(f"{{{bot.default_ns}}}iq/{{{DELEGATION}}}delegation"), answer))
    await bot.plugin["xep_0030"].add_feature(WEATHER, node=f"{DELEGATION}::{WEATHER}")
    await bot.log_in(options)
    await until(is_advertised)
    assert (await juliet.make_iq_get(WEATHER, ito="localhost").send()).xml[0].text == "sunny"
    await bot.disconnect()


CHECKS = (
    biboumi_bridges_an_irc_channel,
    connections_take_turns_with_and_without_tls,
    the_host_and_a_component_discover_each_other,
    a_privileged_component_acts_for_an_account,
    a_component_answers_for_the_host,
)


def with_juliet(check):
    async def checked(options):
        juliet = Client(options, "juliet")
        juliet.register_plugin("xep_0045")
        assert await juliet.log_in() == "session_start"
        await check(options, juliet)
        await juliet.leave()

    checked.__name__ = check.__name__
    return checked


if __name__ == "__main__":
    asyncio.run(run([with_juliet(check) for check in CHECKS]))
