"""Devices of each protocol answer `heronry command send`: paho, ThingsBoard's SDK, slixmpp, curl, libcoap and aiocoap."""

import asyncio
import json
import subprocess
from asyncio import to_thread
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from aiocoap import POST, Context, Message
from aiocoap.resource import Site
from bench import PASSWORD, PATIENCE, Bench, Node, run, xmpp
from coap_clients import login
from coap_lwm2m import Value
from curl import Api
from every_thing import Coap, Http, broker
from paho.mqtt import client as paho

HERE = Path(__file__).parent
WAIT = ["--wait", f"{PATIENCE}s"]

POLICY = """
[[rule]]
who = ["role:backend"]
allow = ["control"]
things = ["*"]

[[rule]]
who = ["role:backend"]
deny = ["publish"]
topics = ["firmware"]
"""

THINGSBOARD = """
import sys
from tb_device_mqtt import TBDeviceMqttClient
client = TBDeviceMqttClient(sys.argv[1], username="romeo", password=sys.argv[2])
client.set_server_side_rpc_request_handler(lambda number, body: client.send_rpc_reply(number, {"did": body["method"]}))
client.connect()
sys.stdin.read()
"""


def command(node: Node, *words: str) -> Any:
    return json.loads(node.command("command", *words, "--json"))


def start_paho(bench: Bench, user: str, protocol: Any, on_message: Any) -> None:
    client = paho.Client(paho.CallbackAPIVersion.VERSION2, protocol=protocol)
    client.username_pw_set(user, PASSWORD)
    client.on_connect, client.on_message = lambda *_: client.subscribe("+/rpc", 1), on_message
    client.connect(bench.host)
    client.loop_start()
    bench.callback(client.disconnect)


def check_paho_wakes_and_answers_in_both_versions(bench: Bench) -> None:
    node = broker(bench)
    asked = ["--topic", "${name}/rpc", "--payload", '{"id": ${id}}']
    assert command(node, "send", "romeo", *asked)["state"] == "waiting"
    command(node, "send", "juliet", *asked, "--answer-topic", "${name}/result", "--answer-pointer", "/id")
    start_paho(bench, "romeo", paho.MQTTv5, lambda client, _, got: client.publish(got.properties.ResponseTopic, got.topic, 1))
    start_paho(bench, "juliet", paho.MQTTv311, lambda client, _, got: client.publish("juliet/result", got.payload))
    assert command(node, "show", "romeo", "1", *WAIT)["answer"] == "romeo/rpc"
    assert command(node, "show", "juliet", "1", *WAIT)["answer"] == '{"id": 1}'


def check_a_long_answer_is_cut_between_characters_and_says_so(bench: Bench) -> None:
    node, logs = broker(bench), {b"whole": "x" * 131_072, b"cut": "€" * 50_000}
    start_paho(bench, "romeo", paho.MQTTv5, lambda client, _, got: client.publish(got.properties.ResponseTopic, logs[got.payload], 1))
    whole, cut = (command(node, "send", "romeo", "--topic", "romeo/rpc", "--payload", name.decode(), *WAIT) for name in logs)
    assert whole["answer"] == logs[b"whole"] and not whole["answer_cut"]
    assert cut["answer"] == "€" * (131_072 // 3) and cut["answer_cut"]


def check_the_sdk_of_thingsboard_answers_at_its_own_topics(bench: Bench) -> None:
    node = broker(bench)
    python = subprocess.check_output([HERE.parents[3] / "tools/venv.sh", HERE / "commands-requirements.txt"], text=True)
    bench.spawn([python.strip(), "-c", THINGSBOARD, bench.host, PASSWORD], stdin=subprocess.PIPE)
    topics = ["--topic", "v1/devices/me/rpc/request/${id}", "--answer-topic", "v1/devices/me/rpc/response/${id}"]
    answered = command(node, "send", "romeo", *topics, "--payload", '{"method": "log"}', *WAIT)
    assert json.loads(answered["answer"]) == {"did": "log"}


def check_a_rule_that_denies_a_role_a_topic_wins_over_its_standing(bench: Bench) -> None:
    node, policy = broker(bench), Path(bench.enter_context(TemporaryDirectory())) / "policy.toml"
    policy.write_text(POLICY)
    node.command("user", "add", "nurse", "--password", PASSWORD, "--role", "backend")
    node.command("policy", "apply", str(policy))
    for topic, status in [("log", 201), ("firmware", 403)]:
        Api(bench).as_user("nurse")(status, "POST", "/v1/commands", {"device": "romeo", "topic": topic, "payload": "x"})
        done = node.attempt("command", "send", "romeo", "--as", "nurse", "--topic", topic, "--payload", "x")
        assert (done.returncode == 0) == (status == 201), done.stderr


def check_things_fetch_commands_over_http_and_coap(bench: Bench) -> None:
    node = broker(bench)
    for lamp in (Http(node, "romeo"), Coap(node, "juliet")):
        asyncio.run(lamp.register())
        for _ in range(2):
            assert command(node, "send", lamp.name, "--topic", "log", "--payload", "today")["state"] == "waiting"
        for number, answer in [("1", {"payload": "well"}), ("2", {"error": "no log"})]:
            assert lamp.event() == {"event": "command", "id": number, "topic": "log", "payload": "today", "attempt": 1}
            lamp.call("POST", "things/answer", {"command": number, **answer})
        first, second = (command(node, "show", lamp.name, number) for number in "12")
        assert (first["answer"], second["state"], second["detail"]) == ("well", "failed", "no log")


def check_slixmpp_and_an_lwm2m_device_answer_unchanged(bench: Bench) -> None:
    node = broker(bench)

    async def serve() -> None:
        client = await xmpp(node, "juliet", "xep_0092")
        version = "<iq type='get'><query xmlns='jabber:iq:version'/></iq>"
        assert "Slixmpp" in (await to_thread(command, node, "send", "juliet", "--payload", version, *WAIT))["answer"]
        await client.disconnect()

        site = Site()
        site.add_resource(["3303", "0", "5700"], Value(b"21.5"))
        device = await Context.create_server_context(site, bind=(bench.host, 5690), transports=["simplesocketserver"])
        uri = f"coap://{bench.host}/rd?ep=sensor&{login('romeo')}"
        await device.request(Message(code=POST, uri=uri, payload=b"</3303/0>")).response
        read = ["--topic", "lwm2m", "--payload", '{"op": "read", "path": "/3303/0/5700"}']
        assert json.loads((await to_thread(command, node, "send", "romeo", *read, *WAIT))["answer"])["value"] == "21.5"
        await device.shutdown()

    asyncio.run(asyncio.wait_for(serve(), PATIENCE))


if __name__ == "__main__":
    run(globals())
