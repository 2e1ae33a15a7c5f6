"""History and sleep: slixmpp pages through archives, retrieves offline messages, and is woken by an app server.

The accounts of services.py must exist, and a component push.localhost with the secret "wherefore" at port 5347.
"""

import asyncio
import pathlib
import re
from xml.etree import ElementTree

from app_server import AppServer
from client import PATIENCE, Client, run
from services import ADMIN, execute, refused

DOCS = pathlib.Path(__file__).resolve().parents[3] / "docs/messaging"


async def session(options, name, available=True):
    client = Client(options, name)
    for plugin in ("xep_0013", "xep_0050", "xep_0060", "xep_0313", "xep_0441"):
        client.register_plugin(plugin)
    if not available:
        client.send_presence = lambda: None
    assert await client.log_in() == "session_start"
    return client


async def tell_juliet(romeo, bodies):
    """Sends messages, and returns when her account has taken them."""
    for body in bodies:
        romeo.send_message("juliet@localhost", body, mtype="chat")
    await romeo.plugin["xep_0030"].get_items(jid="juliet@localhost", timeout=PATIENCE)


async def follow(client, page):
    """Sends the requests that a page of the manual shows. An error in answer raises."""
    requests = re.findall(r"```xml\n(<iq.*?)```", (DOCS / page).read_text(), re.DOTALL)
    assert requests, page
    for request in map(ElementTree.fromstring, requests):
        iq = client.Iq(stype=request.get("type"), sto=request.get("to"))
        iq.xml.append(request[0])
        await iq.send(timeout=PATIENCE)


async def both_archives_are_paged_in_both_directions(options):
    juliet, romeo = await session(options, "juliet"), await session(options, "romeo")
    for client in (juliet, romeo):
        assert "with" in (await client.plugin["xep_0313"].get_fields(timeout=PATIENCE)).get_fields()
    said = [f"{number}: <é & 🌹>" for number in range(25)]
    await tell_juliet(romeo, said)
    assert await juliet.has(len(said)) == said
    for client, other in ((juliet, romeo), (romeo, juliet)):
        for query in ({}, {"reverse": True}, {"with_jid": other.boundjid.bare}):
            results = client.plugin["xep_0313"].iterate(rsm={"max": 10}, **query)
            bodies = [result["mam_result"]["forwarded"]["stanza"]["body"] async for result in results]
            assert bodies == (said[::-1] if "reverse" in query else said), (query, bodies)
    metadata = (await juliet.plugin["xep_0313"].get_archive_metadata(timeout=PATIENCE))["mam_metadata"]
    assert metadata["start"]["timestamp"] < metadata["end"]["timestamp"], metadata
    await asyncio.gather(juliet.leave(), romeo.leave())


async def preferences_are_kept(options):
    juliet = await session(options, "juliet")
    await follow(juliet, "archives.md")
    _, always, never = await juliet.plugin["xep_0441"].get_preferences(timeout=PATIENCE)
    assert (list(always), list(never)) == (["boiler@localhost"], ["tybalt@localhost"])
    await juliet.leave()


async def offline_messages_are_retrieved_on_request(options):
    juliet, romeo = await session(options, "juliet", available=False), await session(options, "romeo")
    await tell_juliet(romeo, ["one", "two"])
    offline = juliet.plugin["xep_0013"]
    headers = await offline.get_headers(timeout=PATIENCE)
    first, _ = sorted(node for _, node, _ in headers["disco_items"]["items"])
    await offline.remove(first, timeout=PATIENCE)
    await offline.fetch(timeout=PATIENCE, callback=lambda _: None)
    assert juliet.bodies == ["two"], juliet.bodies
    await offline.purge(timeout=PATIENCE)
    await asyncio.gather(juliet.leave(), romeo.leave())


async def an_app_server_is_notified_of_each_message(options):
    woken = asyncio.Queue()
    server = AppServer("push.localhost", "wherefore", {"lamp-17": "wherefore"}, lambda *what: woken.put_nowait(what))
    server.connect(options.host, 5347)
    await server.wait_until("session_start", PATIENCE)
    juliet, romeo = await session(options, "juliet"), await session(options, "romeo")
    await follow(juliet, "push.md")
    await juliet.leave()
    for count in "123":
        await tell_juliet(romeo, ["wake up"])
        summary = {"message-count": count, "last-message-sender": romeo.boundjid.full}
        # Sooner than a retry would come: the broker has taken the last result.
        assert await asyncio.wait_for(woken.get(), PATIENCE / 2) == ("lamp-17", summary)
    await asyncio.gather(romeo.leave(), server.disconnect())


async def the_data_policy_states_the_retention(options):
    romeo = await session(options, "romeo")
    info = await romeo.plugin["xep_0030"].get_info(jid="localhost", timeout=PATIENCE)
    assert info.xml.findtext(".//{*}field[@var='data_retention']/{*}value") == str(365 * 24), info
    await romeo.leave()


async def an_aggregator_publishes_its_window(options):
    romeo = await session(options, "romeo")
    await follow(romeo, "aggregators.md")
    async with asyncio.timeout(PATIENCE):
        aggregate = None
        while aggregate is None:
            await asyncio.sleep(0.2)
            items = await romeo.plugin["xep_0060"].get_items("pubsub.localhost", "climate")
            aggregate = items.xml.find(".//{urn:heronry:aggregate:0}aggregate")
    assert [aggregate.get(name) for name in ("group", "mean", "max", "count")] == ["kitchen", "21.5", "21.5", "1"]
    await romeo.leave()


async def a_new_account_inherits_no_archived_message(options):
    juliet, admin = await session(options, "juliet"), await session(options, "admin")
    known = (await juliet.plugin["xep_0313"].get_archive_metadata(timeout=PATIENCE))["mam_metadata"]["start"]["id"]
    await juliet.plugin["xep_0313"].retrieve(rsm={"after": known}, timeout=PATIENCE)
    await juliet.leave()
    await execute(admin, ADMIN + "delete-user", {"accountjids": ["juliet@localhost"]})
    account = {"accountjid": "juliet@localhost", "password": "wherefore", "password-verify": "wherefore"}
    await execute(admin, ADMIN + "add-user", account)
    juliet = await session(options, "juliet")
    await refused("item-not-found", juliet.plugin["xep_0313"].retrieve(rsm={"after": known}, timeout=PATIENCE))
    await asyncio.gather(juliet.leave(), admin.leave())


CHECKS = [
    both_archives_are_paged_in_both_directions,
    preferences_are_kept,
    offline_messages_are_retrieved_on_request,
    an_app_server_is_notified_of_each_message,
    the_data_policy_states_the_retention,
    an_aggregator_publishes_its_window,
    a_new_account_inherits_no_archived_message,
]

if __name__ == "__main__":
    asyncio.run(run(CHECKS))
