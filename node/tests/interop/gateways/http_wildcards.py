"""Wildcards in server-sent events and webhooks, with curl; paho, slixmpp and libcoap publish."""

import asyncio
import json
import os
import subprocess
import threading
import time
from typing import Any
from xml.etree import ElementTree

from bench import PASSWORD, PATIENCE, Bench, Node, Receiver, run, until, xmpp
from curl import Api, single

RULES = """
[[rule]]
who = ["romeo"]
allow = ["publish", "subscribe"]
topics = ["#"]

[[rule]]
who = ["juliet"]
allow = ["subscribe"]
topics = ["plant/+/temp"]
"""


def broker(bench: Bench, *settings: str) -> tuple[Node, Api, Any]:
    """A broker, juliet's client of the API, and romeo's of MQTT."""
    os.environ["MQTT_HOST"] = bench.host
    from mqtt_client import Device

    node, api = single(bench, f"gateway.callbacks.allow={bench.host}", f"gateway.mqtt.listen={bench.host}:1883", *settings)
    return node, api, Device("", "romeo").connect()


def delivered(receiver: Receiver, count: int) -> list[dict]:
    """The next events that the receiver has taken, without repeats."""
    events = {}
    while len(events) < count:
        if (call := receiver.next()).status == 204:
            events[call.headers["webhook-id"]] = json.loads(call.body)
    return list(events.values())


def texts(events: list[dict]) -> list[str]:
    return [event["text"] for event in events]


def check_events_come_once_from_every_protocol_and_resume(bench: Bench) -> None:
    node, api, device = broker(bench, f"gateway.coap.listen={bench.host}:5683", "limits.mqtt.in_flight_max=8")
    device.publish("plant/0/temp", "retained", retain=True)
    query = "topic=plant/+/temp&topic=plant/%23&topic=plant/1/temp&topic=c%2B%2B"
    stream = api.events(query)

    async def publish_by_xmpp() -> None:
        romeo = await xmpp(node, "romeo", "xep_0060")
        payload = ElementTree.fromstring("<payload xmlns='urn:heronry:payload:0'>xmpp</payload>")
        await romeo.plugin["xep_0060"].publish("pubsub.localhost", "plant/4/temp", payload=payload)
        await romeo.leave()

    coap = ["coap-client-notls", "-m", "put", "-e", "coap", f"coap://{bench.host}/ps/plant/5?user=romeo&password={PASSWORD}"]
    for publish, topic, text in [
        (lambda: api(200, "PUT", "/v1/topics/plant/1/temp", b"named"), "plant/1/temp", "named"),
        (lambda: api(200, "PUT", "/v1/topics/c++", b"no wildcard"), "c++", "no wildcard"),
        (lambda: api(200, "PUT", "/v1/topics/plant/2/temp", b"http"), "plant/2/temp", "http"),
        (lambda: device.publish("plant/3/temp", "qos 0", qos=0), "plant/3/temp", "qos 0"),
        (lambda: asyncio.run(publish_by_xmpp()), "plant/4/temp", "xmpp"),
        (lambda: subprocess.run(coap, timeout=PATIENCE, check=True), "plant/5", "coap"),
    ]:
        publish()
        assert (event := stream.next()).items() >= {"type": "value", "topic": topic, "text": text}.items(), event
    device.publish("plant/6", b"\xff", ContentType="a/b", UserProperty=("heronry-delivery", "1 1"))
    expected = {"base64": "/w==", "content_type": "a/b", "properties": [["heronry-delivery", "1 1"]]}
    assert (event := stream.next()).items() >= expected.items(), event

    # The second and third were written to a client that has not read them, and the others wait for it.
    began = time.monotonic()
    for text in "123":
        device.publish("plant/7", text)
    assert stream.next()["text"] == "1"
    last = stream.id
    assert [stream.next()["text"] for _ in "23"] == list("23")
    stream.process.kill()
    until(lambda: node.metric("heronry_mqtt_connections") == 1)
    # A value counts as read five seconds after it was written.
    firsts = [2] if time.monotonic() - began < 5 else [2, 3, 4]
    for number in range(4, 30):
        device.publish("plant/7", str(number))
    resumed = api.events(query, "-H", f"last-event-id: {last}")
    assert (stream.ready["resumed"], resumed.ready["resumed"]) == (False, True)
    assert (begin := int(resumed.next()["text"])) in firsts
    assert [int(resumed.next()["text"]) for _ in range(begin + 1, 30)] == list(range(begin + 1, 30))
    assert not api.as_user("romeo").events(query, "-H", f"last-event-id: {last}").ready["resumed"]

    for wrong in ["a/%23/b", "c%2B%2B/%23", "$share/g/%23", "$SYS/%23", "%00/%23"]:
        api(400, "GET", f"/v1/events?topic={wrong}")
    api(400, "GET", "/v1/events?topic=%23", None, "-H", "last-event-id: ~x")
    token = api(201, "POST", "/v1/tokens").json()
    revoked = api.with_token(token).events("topic=%23")
    api(204, "DELETE", f"/v1/tokens/{token['id']}")
    assert revoked.next() is None


def check_a_webhook_outlasts_its_receiver_and_its_gateway(bench: Bench) -> None:
    node, api, device = broker(bench, "limits.gateway.jobs_per_account_max=1")
    receiver = Receiver(bench)
    receiver.status = lambda body: 503 if json.loads(body)["topic"] == "a/1" else 204
    hook = {"url": receiver.url, "topics": ["a/+", "a/#", "gone/#"]}
    api(201, "PUT", "/v1/webhooks/h", hook)
    api(403, "PUT", "/v1/webhooks/second", hook)
    device.publish("a/1", "0")
    first = receiver.next()
    device.publish("a/2", "other")
    assert texts(delivered(receiver, 1)) == ["other"]

    # More waits than the gateway takes, and than the topic stores.
    for number in range(1, 150):
        device.publish("a/1", str(number))
    device.publish("gone/1", "gone")
    api(200, "PUT", "/v1/webhooks/h", hook | {"topics": ["a/+", "b/#"]})
    device.publish("b", "new")
    node.kill()
    receiver.status = lambda body: 204
    node.start().ready()
    events = delivered(receiver, 151)
    if "other" in texts(events):
        events += delivered(receiver, 1)
    of_first = [event for event in events if event["topic"] == "a/1"]
    assert texts(of_first) == [str(number) for number in range(150)] and "new" in texts(events), texts(events)
    assert of_first[0]["id"] == first.headers["webhook-id"]
    assert api(200, "GET", "/v1/webhooks/h").json()["last_error"] is None

    sessions = node.command("session", "list")
    assert (sessions.count("gateway-wildcards-"), sessions.count("gateway-wildcards-live-")) == (1, 0)
    api(204, "DELETE", "/v1/webhooks/h")
    until(lambda: "gateway-wildcards-" not in node.command("session", "list"))


def check_wildcards_get_only_what_the_account_may_read(bench: Bench) -> None:
    node, api, device = broker(bench, "pubsub.open_topics=false")

    def apply(text: str) -> None:
        (file := bench.directory / "policy.toml").write_text(text)
        node.command("policy", "apply", str(file))

    stream = api.events("topic=plant/%23")
    device.publish("plant/closed", "closed")
    api(200, "PUT", "/v1/topics/plant/own", b"own")
    assert stream.next()["text"] == "own"
    assert "gateway-wildcards-live-" in node.command("session", "list"), "the broker counts no loss when it ends"

    apply(RULES)
    receiver, is_asked, is_answered = Receiver(bench), threading.Event(), threading.Event()
    receiver.status = lambda body: is_asked.set() or (is_answered.wait(PATIENCE) and 204)
    hook = {"url": receiver.url, "topics": ["plant/#"]}
    api(201, "PUT", "/v1/webhooks/h", hook)
    api(403, "GET", "/v1/events?topic=other/%23")
    assert b"other/#" in api(403, "PUT", "/v1/webhooks/h", hook | {"topics": ["other/#"]}).body
    for topic, text in [("plant/1/key", "key"), ("plant/1/temp", "sent"), *[("plant/1/temp", "waits")] * 70]:
        device.publish(topic, text)
    assert [stream.next()["text"] for _ in range(71)] == ["sent", *["waits"] * 70]
    assert is_asked.wait(PATIENCE)

    # Some values wait in the gateway, which asks again after a second, and the others at the broker.
    apply(f'{RULES}\n[[rule]]\nwho = ["juliet"]\ndeny = ["subscribe"]\ntopics = ["plant/1/temp"]\n')
    threading.Timer(1.1, is_answered.set).start()
    device.publish("plant/1/temp", "denied")
    device.publish("plant/2/temp", "allowed")
    assert stream.next()["text"] == "allowed"
    assert texts(delivered(receiver, 2)) == ["sent", "allowed"]


if __name__ == "__main__":
    run(globals())
