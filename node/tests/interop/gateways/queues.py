"""Queues of a stream: rhea as a receiver (queues.mjs), and slixmpp as a subscriber of XEP-0254."""

import asyncio
import re
import subprocess
from pathlib import Path
from xml.etree import ElementTree

from bench import PATIENCE, Bench, Node, run, tool, until, xmpp

SERVICE, NODE = "streams.localhost", "jobs/workers"
QUEUEING, PUBSUB = "urn:xmpp:pubsub:queueing:0", "http://jabber.org/protocol/pubsub"

# A record that comes again by its time-out fails a check.
AT_ONCE = 20


async def slixmpp_works(node: Node) -> None:
    juliet, romeo = await xmpp(node, "juliet", "xep_0060"), await xmpp(node, "romeo", "xep_0060", "xep_0004")
    pubsub, items = romeo.plugin["xep_0060"], asyncio.Queue()
    romeo.add_event_handler("pubsub_publish", lambda message: items.put_nowait(message["pubsub_event"]["items"]["item"]))
    assert QUEUEING in (await romeo.plugin["xep_0030"].get_info(SERVICE))["disco_info"]["features"]

    form = romeo.plugin["xep_0004"].make_form("submit")
    form.add_field("FORM_TYPE", "hidden", value=f"{PUBSUB}#subscribe_options")
    form.add_field("pubsub#queue_requests", value="1")
    await pubsub.subscribe(SERVICE, NODE, options=form)
    await juliet.plugin["xep_0060"].create_node("pubsub.localhost", "jobs/1")
    for text in ("one", "two"):
        job = ElementTree.fromstring(f"<job xmlns='urn:example:1'>{text}</job>")
        await juliet.plugin["xep_0060"].publish("pubsub.localhost", "jobs/1", payload=job)

    first = await asyncio.wait_for(items.get(), AT_ONCE)
    assert (first["payload"].tag, first["payload"].text) == ("{urn:example:1}job", "one")
    unlock = f"<pubsub xmlns='{PUBSUB}'><unlock xmlns='{QUEUEING}' node='{NODE}'><item id='{first['id']}'/></unlock></pubsub>"
    await romeo.make_iq_set(ElementTree.fromstring(unlock), ito=SERVICE).send()
    texts = []
    for _ in range(2):
        item = await asyncio.wait_for(items.get(), AT_ONCE)
        texts.append(item["payload"].text)
        await pubsub.retract(SERVICE, NODE, item["id"])
    assert sorted(texts) == ["one", "two"]
    await pubsub.unsubscribe(SERVICE, NODE)
    assert items.empty()


def check_slixmpp_and_rhea_consume_queues(bench: Bench) -> None:
    node, log = Node(bench, 0, f"gateway.amqp.listen={bench.host}:5672", "log.filter=warn"), bench.directory / "log"
    node.start(bench.enter_context(log.open("w"))).ready().with_accounts()
    node.command("stream", "add", "readings", "--topics", "plant/#")
    node.command("stream", "add", "jobs", "--topics", "jobs/#")
    asyncio.run(asyncio.wait_for(slixmpp_works(node), PATIENCE))
    command = ["node", Path(__file__).with_suffix(".mjs"), bench.host]
    subprocess.run(command, env={**bench.environment, "NODE_PATH": tool("npm.sh")}, timeout=AT_ONCE, check=True)
    until(lambda: "$queue/jobs/sent" in log.read_text())
    warned = re.findall(r'"\$queue/([a-z/]+)"', log.read_text())
    assert warned == ["missing/a", "readings", "jobs/sent"], warned


if __name__ == "__main__":
    run(globals())
