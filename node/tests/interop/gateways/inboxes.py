"""A message stays stored until its receiver has accepted it, in AMQP, CoAP and HTTP."""

import socket

import amqp_client
from aiocoap import GET, RST
from amqp_client import Receiver
from bench import PASSWORD, PATIENCE, Bench, Node, run, until
from coap_clients import Udp
from curl import Api, Events, single


def broker(bench: Bench, *settings: str) -> tuple[Node, Api]:
    return single(bench, f"gateway.amqp.listen={bench.host}:5672", f"gateway.coap.listen={bench.host}:5683", *settings)


def send(api: Api, *texts: str, to: str = "juliet") -> None:
    for text in texts:
        api.as_user("romeo")(202, "POST", f"/v1/messages/{to}", text.encode())


def leave(events: Events) -> None:
    events.process.kill()
    events.process.wait()


def stored(api: Api) -> list[str]:
    """The texts in juliet's store, which stay there."""
    events, texts = api.events("messages=true&accept=explicit"), []
    send(api, "end")
    while (event := events.next())["text"] != "end":
        texts.append(event["text"])
    api(204, "DELETE", f"/v1/inbox/{event['receipt']}")
    leave(events)
    return texts


def check_amqp_removes_only_what_is_accepted_or_rejected(bench: Bench) -> None:
    _, api = broker(bench)
    texts = [str(number) for number in range(40)]
    send(api, *texts)
    assert Receiver(bench, "$inbox", "accept").bodies() == ["0"]
    assert Receiver(bench, "$inbox", "none", "reject", "accept").bodies() == ["1", "2", "3"]
    again = Receiver(bench, "$inbox", "release", *["none"] * 37).bodies()
    assert again[0] == "1" and sorted(again, key=int) == ["1", "1", *texts[4:]], again
    assert stored(api) == ["1", *texts[4:]]


def check_messages_outlast_a_link_without_credit_and_the_process(bench: Bench) -> None:
    node, api = broker(bench, "limits.gateway.queue_bytes_max=4KiB")
    texts = [f"{number:0500}" for number in range(20)]
    slow = Receiver(bench, "$inbox", "wait", *["accept"] * 15)
    send(api, *texts)
    assert slow.bodies() == texts[:15]
    assert stored(api) == texts[15:]
    Receiver(bench, "$inbox", "wait")
    send(api, "live")
    node.kill()
    node.start().ready()
    assert stored(api) == [*texts[15:], "live"]


def check_a_reply_waits_and_an_expired_message_does_not(bench: Bench) -> None:
    _, api = broker(bench)
    his = api.as_user("romeo").events("messages=true")
    api(202, "POST", "/v1/messages/romeo", b"there?")
    send(api, "yes", to=his.next()["from"])
    amqp_client.send(bench, "xmpp:juliet@localhost", b"soon", ttl=1000)
    until(lambda: stored(api) == ["yes"])


def check_coap_removes_what_is_acknowledged(bench: Bench) -> None:
    _, api = broker(bench)
    send(api, "a", "b", "c")
    device = Udp(bench)
    device("2.05", GET, "msg", observe=0)
    assert [device.receive().payload, device.receive(RST).payload] == [b"a", b"b"]
    assert stored(api) == ["b", "c"]

    # Over TCP the Pong is the acknowledgement.
    with socket.create_connection((bench.host, 5683), PATIENCE) as stream:
        password = f"password={PASSWORD}".encode()
        options = b"\x60\x53msg\x4buser=juliet\x0d" + bytes([len(password) - 13]) + password
        stream.sendall(b"\x00\xe1" + bytes([0xD0, len(options) - 13, 1]) + options)
        for text, pong in ((b"b", b"\x00\xe3"), (b"c", b"")):
            received = b""
            while not received.endswith(b"\xff" + text + b"\x00\xe2"):
                received += (more := stream.recv(4096))
                assert more, received
            stream.sendall(pong)
    assert stored(api) == ["c"]


def check_a_stream_accepts_by_resuming_or_by_staying(bench: Bench) -> None:
    _, api = broker(bench)
    send(api, "a", "b", "c")
    events = api.events("messages=true&topic=t")
    assert [events.next()["text"] for _ in "ab"] == ["a", "b"]
    leave(events)
    events = api.events("messages=true&topic=t", "-H", f"last-event-id: {events.id}")
    assert events.next()["text"] == "c"
    until(lambda: stored(api) == [])
    api(400, "GET", "/v1/events?messages=true&accept=never")


if __name__ == "__main__":
    run(globals())
