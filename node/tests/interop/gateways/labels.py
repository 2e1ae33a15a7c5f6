"""Security labels with the manual's policy: slixmpp, mosquitto's clients and curl. Only juliet is cleared."""

import asyncio
import json
import subprocess
import threading
import time
from pathlib import Path
from xml.etree import ElementTree

from bench import PASSWORD, PATIENCE, Bench, Node, Receiver, run, xmpp
from curl import Api, single

MANUAL = Path(__file__).parents[4] / "docs/access/labels.md"
LABEL, CATALOG = "urn:xmpp:sec-label:0", "urn:xmpp:sec-label:catalog:2"
SERVICE = "pubsub.localhost"


def mosquitto(bench: Bench, program: str, user: str, flags: str) -> str:
    """All that one of mosquitto's clients prints."""
    command = [f"mosquitto_{program}", "-h", bench.host, "-u", user, "-P", PASSWORD, "-q", "1", *flags.split()]
    done = subprocess.run(command, capture_output=True, encoding="utf-8", timeout=PATIENCE, check=True)
    return done.stdout + done.stderr


def heronry(node: Node, *arguments: str) -> tuple[int, str]:
    """The exit code and the output of a command that may fail."""
    done = node.attempt(*arguments)
    return done.returncode, done.stdout + done.stderr


async def slixmpp_labels_and_reads(node: Node) -> None:
    juliet, romeo = [await xmpp(node, name, "xep_0060", "xep_0258") for name in ("juliet", "romeo")]
    assert {LABEL, CATALOG} <= set((await juliet.plugin["xep_0030"].get_info("localhost"))["disco_info"]["features"])
    for client, names in ((juliet, ["public", "internal", "secret"]), (romeo, ["public"])):
        catalog = await client.plugin["xep_0258"].get_catalog("localhost")
        assert [item.get("selector") for item in catalog.xml.iter(f"{{{CATALOG}}}item")] == names

    heard: asyncio.Queue = asyncio.Queue()
    juliet.add_event_handler("message_error", heard.put_nowait)
    romeo.add_event_handler("message", heard.put_nowait)

    def send(text: str) -> None:
        message = juliet.make_message("romeo@localhost", text, mtype="chat")
        # The setter of `value` leaves bytes, which slixmpp cannot write.
        message["security_label"]["label"]["ess"].xml.text = "MQYCAQQGASk="
        message.send()

    send("too early")
    error = (await heard.get())["error"]
    assert (error["condition"], error["text"]) == ("forbidden", "the security label `secret` is above the recipient's clearance")
    assert "gives no clearance" in node.attempt("user", "set", "romeo", "--attribute", "Clearance=secret").stderr
    node.command("user", "set", "romeo", "--attribute", "clearance=secret")
    send("cleared")
    message = await heard.get()
    assert (message["body"], message["security_label"]["display_marking"]["value"]) == ("cleared", "SECRET")

    async def texts() -> list[str | None]:
        items = await romeo.plugin["xep_0060"].get_items(SERVICE, "plant/7")
        return [payload.text for payload in items.xml.findall(".//{*}payload")]

    assert await texts() == ["21.5"]
    node.command("user", "set", "romeo", "--attribute", "clearance=internal")
    assert await texts() == []

    juliet.add_event_handler("pubsub_publish", heard.put_nowait)
    await juliet.plugin["xep_0060"].create_node(SERVICE, "vault/2")
    await juliet.plugin["xep_0060"].subscribe(SERVICE, "vault/2")
    await juliet.plugin["xep_0060"].publish(SERVICE, "vault/2", payload=ElementTree.fromstring("<on xmlns='urn:example'/>"))
    assert (await heard.get())["security_label"]["display_marking"]["value"] == "SECRET"


def check_labels_hold_for_stock_clients(bench: Bench) -> None:
    node, juliet = single(bench, f"gateway.mqtt.listen={bench.host}:1883")
    (file := bench.directory / "policy.toml").write_text(MANUAL.read_text().split("```toml\n")[1].split("```")[0])
    node.command("policy", "apply", str(file))
    node.command("user", "set", "juliet", "--attribute", "clearance=secret")

    secret = "-V 5 -r -m 21.5 -D publish user-property security-label secret"
    assert mosquitto(bench, "pub", "juliet", f"-t plant/7 {secret}") == ""
    for user, topic in (("romeo", "plant/7"), ("juliet", "lobby/1")):
        refusal = mosquitto(bench, "pub", user, f"-t {topic} {secret}")
        assert "Not authorized" in refusal and "security label" in refusal, refusal
    mosquitto(bench, "pub", "romeo", "-V 311 -r -t vault/1 -m old")
    mosquitto(bench, "pub", "romeo", "-V 311 -r -t zoo -m free")
    read = "-V 5 -t plant/7 -t vault/1 -t zoo -F %p,%P -C"
    assert sorted(mosquitto(bench, "sub", "juliet", f"{read} 3").split()) == [
        "21.5,security-label:secret",
        "free,",
        "old,security-label:secret",
    ]
    assert mosquitto(bench, "sub", "romeo", f"{read} 1") == "free,\n"

    romeo = juliet.as_user("romeo")
    juliet(200, "PUT", "/v1/topics/web", b"x", "-H", "Heronry-Label: internal")
    assert juliet(200, "GET", "/v1/topics/web").headers["heronry-label"] == ["internal"]
    romeo(404, "GET", "/v1/topics/web")
    assert romeo(200, "GET", "/v1/history/web").json()["values"] == []
    romeo(403, "PUT", "/v1/topics/web", b"x", "-H", "Heronry-Label: internal")
    juliet(400, "PUT", "/v1/topics/web", b"x", "-H", "Heronry-Label: cosmic")

    code, said = heronry(node, "policy", "explain", "romeo", "subscribe", "vault/1")
    assert code == 1 and said in MANUAL.read_text(), said
    assert heronry(node, "policy", "explain", "juliet", "publish", "lobby/1", "--label", "internal")[0] == 0
    assert "`secret` is above" in heronry(node, "why-not", "romeo", "vault/1")[1]
    asyncio.run(asyncio.wait_for(slixmpp_labels_and_reads(node), PATIENCE))

    file.write_text("# an older file\n")
    code, said = heronry(node, "policy", "apply", str(file))
    assert code != 0 and "`label = []`" in said, said
    romeo(404, "GET", "/v1/topics/vault/1")
    file.write_text("label = []\n")
    node.command("policy", "apply", str(file))
    assert romeo(200, "GET", "/v1/topics/vault/1").body == b"old"


def cleared(bench: Bench) -> tuple[Node, Api]:
    node, juliet = single(bench, f"gateway.callbacks.allow={bench.host}")
    (file := bench.directory / "policy.toml").write_text('[[label]]\nname = "public"\n[[label]]\nname = "secret"\n')
    node.command("policy", "apply", str(file))
    node.command("user", "set", "juliet", "--attribute", "clearance=secret")
    return node, juliet


def check_a_route_that_keeps_no_label_takes_only_the_lowest(bench: Bench) -> None:
    node, juliet = cleared(bench)
    node.command("thing", "add", "juliet", "--owner", "romeo")
    juliet(204, "POST", "/v1/things/report", {"a": "plain"}, "-H", "Heronry-Label: public")
    for method, path, body in (
        ("POST", "things/report", {"b": "hidden"}),
        ("POST", "things/update", {"tags": {"NAME": "hidden"}}),
        ("POST", "things/answer", {"id": "1", "error": "hidden"}),
        ("PATCH", "things/juliet/state", {"state": {"reported": {"b": "hidden"}}}),
        ("PATCH", "things/juliet", {"b": "hidden"}),
        ("POST", "things/juliet/commands/c", {"b": "hidden"}),
    ):
        assert "security label" in juliet(403, method, f"/v1/{path}", body, "-H", "Heronry-Label: secret").json()["detail"]
        juliet(400, method, f"/v1/{path}", body, "-H", "Heronry-Label: cosmic")
    twin = juliet.as_user("romeo")(200, "GET", "/v1/things/juliet").body
    assert b"plain" in twin and b"hidden" not in twin, twin
    juliet(202, "POST", "/v1/messages/juliet", b"kept", "-H", "Heronry-Label: secret")


def check_a_value_that_waits_in_the_gateway_needs_the_clearance_when_it_leaves(bench: Bench) -> None:
    node, juliet = cleared(bench)
    for number, followed in enumerate(("t0/a", "t1/+")):
        node.command("user", "set", "romeo", "--attribute", "clearance=secret")
        receiver, entered, released = Receiver(bench), threading.Event(), threading.Event()
        receiver.status = lambda body: entered.set() or released.wait() and 204
        juliet.as_user("romeo")(201, "PUT", f"/v1/webhooks/h{number}", {"url": receiver.url, "topics": [followed]})
        for text, label in ((b"under way", "secret"), (b"waiting", "secret"), (b"end", "public")):
            juliet(200, "PUT", f"/v1/topics/t{number}/a", text, "-H", f"Heronry-Label: {label}")
            assert entered.wait(PATIENCE)
        node.command("user", "set", "romeo", "--attribute", "clearance=public")
        # The broker's word holds for a second.
        time.sleep(1.2)
        released.set()
        assert [json.loads(receiver.next().body)["text"] for _ in range(2)] == ["under way", "end"]


if __name__ == "__main__":
    run(globals())
