"""Access rules in every gateway. Juliet is a device, and romeo a backend."""

import json
import threading
import time

import amqp_client
from aiocoap import GET, PUT
from bench import PATIENCE, Bench, Node, Receiver, run, until
from coap_clients import Udp
from curl import Api, single
from m2m_clients import Mca
from one_value import PORTS

OWN, OTHER = "plant/juliet/temp", "plant/romeo/temp"
RULES = """
[[rule]]
who = ["role:backend"]
allow = ["publish", "subscribe", "message"]
topics = ["#"]
to = ["*"]

[[rule]]
who = ["*"]
allow = ["publish", "subscribe"]
topics = ["plant/${account}/+", "end"]

[[rule]]
who = ["juliet"]
deny = ["retain"]
topics = ["#"]
"""
REVOKED = f'{RULES}\n[[rule]]\nwho = ["juliet"]\ndeny = ["subscribe"]\ntopics = ["{OWN}"]\n'


def apply(node: Node, text: str) -> None:
    (file := node.bench.directory / "policy.toml").write_text(text)
    node.command("policy", "apply", str(file))


def ruled(bench: Bench, open_topics: str = "false") -> tuple[Node, Api, Api]:
    listeners = [f"gateway.{name}.listen={bench.host}:{port}" for name, port in PORTS.items()]
    node, device = single(bench, f"gateway.callbacks.allow={bench.host}", f"pubsub.open_topics={open_topics}", *listeners)
    node.command("user", "set", "romeo", "--role", "backend")
    apply(node, RULES)
    backend = device.as_user("romeo")
    for topic in (OWN, OTHER):
        backend(200, "PUT", f"/v1/topics/{topic}", b"retained")
    return node, device, backend


def omi(bench: Bench, verb: str, owner: str) -> str:
    value = "<value>omi</value>" if verb == "write" else ""
    envelope = f"""<omiEnvelope xmlns='http://www.opengroup.org/xsd/omi/2.0/' version='2.0' ttl='9'>
      <{verb} msgformat='odf'><msg><Objects xmlns='http://www.opengroup.org/xsd/odf/2.0/'>
        <Object><id>plant</id><Object><id>{owner}</id><InfoItem name='temp'>{value}</InfoItem></Object></Object>
      </Objects></msg></{verb}></omiEnvelope>"""
    api = Api(bench, port=PORTS["omi"])
    return api.attempt("POST", "/", envelope.encode(), "-H", "content-type: text/xml").body.decode()


def check_a_device_reaches_only_its_own_topics(bench: Bench) -> None:
    _, device, backend = ruled(bench)
    coap, mca = Udp(bench), Mca(bench, port=PORTS["onem2m"])

    assert "access rules" in device(403, "PUT", f"/v1/topics/{OTHER}", b"x").json()["detail"]
    for path in (f"topics/{OTHER}", f"history/{OTHER}", f"events?topic={OTHER}", "topics/missing"):
        device(403, "GET", f"/v1/{path}")
    device(403, "PUT", "/v1/webhooks/h", {"url": Receiver(bench).url, "topics": [OTHER]})
    assert device(200, "GET", "/v1/topics").json()["topics"] == [OWN]
    coap("4.03", PUT, f"ps/{OTHER}", b"x")
    coap("4.03", GET, f"ps/{OTHER}", observe=0)
    assert amqp_client.start(bench, address=OTHER, message={"body": "00"}, outcome="rejected").wait() == 0
    assert all("403" in omi(bench, verb, "romeo") for verb in ("write", "read"))
    mca.create(OTHER, "cin", 4103, con="x")
    mca.get(f"{OTHER}/la", 4103)
    assert len(backend(200, "GET", f"/v1/history/{OTHER}").json()["values"]) == 1

    # A device that may not retain publishes all the same, unless it insists.
    device(403, "PUT", f"/v1/topics/{OWN}?retain=true", b"x")
    device(200, "PUT", f"/v1/topics/{OWN}", b"http")
    coap("2.04", PUT, f"ps/{OWN}", b"coap")
    amqp_client.send(bench, OWN, b"amqp")
    omi(bench, "write", "juliet")
    instance = mca.create(OWN, "cin", con="onem2m")
    assert mca.get(f"{OWN}/{instance['rn']}")["con"] == "onem2m"
    mca.get("plant/juliet")
    history = [value["text"] for value in device(200, "GET", f"/v1/history/{OWN}").json()["values"]]
    assert history == ["retained", "http", "coap", "amqp", "omi", "onem2m"]
    assert backend(200, "GET", f"/v1/topics/{OWN}?id=current").body == b"retained"

    device(403, "POST", "/v1/messages/romeo@localhost", b"x")
    backend(202, "POST", "/v1/messages/juliet@localhost", b"x")


def check_open_subscriptions_get_nothing_once_the_right_is_gone(bench: Bench) -> None:
    node, device, backend = ruled(bench)
    receiver, coap = Receiver(bench), Udp(bench)
    events = device.events(f"topic={OWN}&topic=end")
    device(201, "PUT", "/v1/webhooks/h", {"url": receiver.url, "topics": [OWN, "end"]})
    for topic in (OWN, "end"):
        coap("2.05", GET, f"ps/{topic}", token=topic[0].encode(), observe=0)
    link = amqp_client.Receiver(bench, OWN, "accept")

    apply(node, REVOKED)
    backend(200, "PUT", f"/v1/topics/{OWN}?id=1", b"secret")
    backend(200, "PUT", "/v1/topics/end", b"end")
    assert (events.next()["text"], json.loads(receiver.next().body)["text"], coap.receive().payload) == ("end", "end", b"end")
    device(403, "GET", f"/v1/events?topic={OWN}&topic=end", None, "-H", f"last-event-id: {events.id}")

    # The right comes back when the history no longer has that value.
    backend(204, "DELETE", f"/v1/topics/{OWN}?id=1")
    apply(node, RULES)
    backend(200, "PUT", f"/v1/topics/{OWN}", b"open")
    assert (events.next()["text"], json.loads(receiver.next().body)["text"], coap.receive().payload) == ("open", "open", b"open")
    assert link.bodies() == ["open"]

    # A value that waits in the gateway behind a slow receiver is withheld too.
    entered, released = threading.Event(), threading.Event()
    receiver.status = lambda body: entered.set() or released.wait() and 204
    for text in (b"under way", b"waiting"):
        backend(200, "PUT", f"/v1/topics/{OWN}", text)
    assert entered.wait(PATIENCE) and [events.next()["text"] for _ in range(2)] == ["under way", "waiting"]
    apply(node, REVOKED)
    time.sleep(1.2)
    released.set()
    until(lambda: "access rules" in str(device(200, "GET", "/v1/webhooks/h").json()["last_error"]))
    assert json.loads(receiver.next().body)["text"] == "under way" and receiver.calls.empty()


def check_onem2m_announces_no_container_that_the_subscriber_may_not_read(bench: Bench) -> None:
    node, _, _ = ruled(bench, open_topics="true")
    everything = '[[rule]]\nwho = ["*"]\nallow = ["publish", "subscribe"]\ntopics = ["#"]\n'
    apply(node, f'{everything}[[rule]]\nwho = ["juliet"]\ndeny = ["subscribe"]\ntopics = ["closed"]\n')
    juliet, romeo = (Mca(bench, name, PORTS["onem2m"]) for name in ("juliet", "romeo"))
    receiver = Receiver(bench)
    juliet.create("", "sub", nu=[receiver.url], enc={"net": [3]})
    assert b"vrq" in receiver.next().body
    for name in ("closed", "shown"):
        romeo.create("", "cnt", rn=name)
    assert b"shown" in receiver.next().body and receiver.calls.empty()


if __name__ == "__main__":
    run(globals())
