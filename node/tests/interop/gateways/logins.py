"""Tokens of oauth2-mock-server and passwords of a hook, with paho, slixmpp, curl, libcoap and rhea."""

import argparse
import asyncio
import json
import os
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import amqp_client
from bench import PASSWORD, PATIENCE, Bench, Client, Node, Receiver, port, run, tool
from curl import Api, single

ALGORITHMS = ["RS256", "PS384", "ES256", "ES384", "EdDSA"]
POLICY = """
[[rule]]
who = ["role:writer", "juliet"]
allow = ["publish", "subscribe"]
topics = ["sites/${claim.site}/#", "open/#"]
"""


class Provider:
    """An OpenID provider, which starts with the first question. A key is named after its algorithm."""

    def __init__(self, bench: Bench) -> None:
        self.bench, self.process = bench, None
        self.settings = [f"auth.jwt.issuer=http://{bench.host}:8090", "auth.jwt.audience=heronry"]

    def ask(self, **question: Any) -> str:
        if not self.process:
            command = ["node", str(Path(__file__).with_name("provider.mjs")), tool("npm.sh"), self.bench.host, "8090"]
            self.process = self.bench.spawn(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        print(json.dumps(question), file=self.process.stdin, flush=True)
        return json.loads(self.process.stdout.readline())

    def token(self, key: str = "ES256", seconds: int = 600, **claims: Any) -> str:
        return self.ask(kid=key, seconds=seconds, claims={"sub": "ann", "aud": "heronry", "roles": ["writer"], **claims})


def broker(bench: Bench, *settings: str) -> tuple[Node, Api]:
    listeners = [f"gateway.{name}.listen={bench.host}:{number}" for name, number in dict(mqtt=1883, coap=5683, amqp=5672).items()]
    return single(bench, f"gateway.callbacks.allow={bench.host}", *listeners, *settings)


def mqtt(bench: Bench, user: str, password: str, expect: int = 0) -> Any:
    os.environ["MQTT_HOST"] = bench.host
    from mqtt_client import Device

    return Device("", user, password).connect(expect=expect)


def xmpp(node: Node, user: str, password: str) -> str:
    async def log_in() -> str:
        options = argparse.Namespace(ca=node.certificate, host=node.bench.host, c2s=port(node.number, "edge.c2s"))
        client = Client(options, user, password=password)
        outcome = await client.log_in()
        await client.leave()
        return outcome

    return asyncio.run(log_in())


def check_tokens_of_a_provider(bench: Bench) -> None:
    provider = Provider(bench)
    node, api = broker(bench, *provider.settings, "auth.admins=root@localhost")
    (bench.directory / "policy.toml").write_text(POLICY)
    node.command("policy", "apply", str(bench.directory / "policy.toml"))

    tokens = [provider.token(key, site="a") for key in ALGORITHMS]
    for token in tokens:
        assert mqtt(bench, "jwt", token).publish("sites/a/t", "1") < 0x80
    assert mqtt(bench, "ann", provider.token("RS512", site="b")).publish("sites/a/t", "1") == 0x87
    for refused in [provider.token(sub="root"), provider.token(sub="juliet"), provider.token(aud="other")]:
        mqtt(bench, "jwt", refused, expect=0x86)
    mqtt(bench, "#", tokens[0], expect=0x86)
    assert node.metric('heronry_login_outside_total{method="jwt",outcome="wrong-audience"}') == 1

    large = provider.token(site="a", padding="x" * 10_000)
    assert xmpp(node, "ann", large) == "session_start"
    assert amqp_client.start(bench, username="ann", password=large, address="sites/a/t", message={"body": "31"}).wait(PATIENCE) == 0
    of_a, of_b = api.with_token({"token": large}), api.as_user("ann", provider.token(site="b"))
    for client, allowed, refused in [(of_a, "a", "b"), (of_b, "b", "a"), (of_a, "a", "b")]:
        client(200, "PUT", f"/v1/topics/sites/{allowed}/t", b"2")
        client(403, "PUT", f"/v1/topics/sites/{refused}/t", b"2")
    of_a(403, "POST", "/v1/tokens")

    brief, receiver = provider.token(seconds=6), Receiver(bench)
    device, client = mqtt(bench, "ann", brief), api.with_token({"token": brief})
    client(201, "PUT", "/v1/webhooks/h", {"url": receiver.url, "topics": ["open/t"]})
    stream, wild_stream = client.events("topic=open/t"), client.events("topic=open/%23")
    api(200, "PUT", "/v1/topics/open/t", b"early")
    assert stream.next()["text"] == json.loads(receiver.next().body)["text"] == "early"
    assert wild_stream.next()["text"] == "early"
    assert device.wait("disconnect")[1].value == 0xA0
    assert (stream.next(), wild_stream.next()) == (None, None)
    client(401, "GET", "/v1/topics/open/t")
    assert not of_a(200, "GET", "/v1/webhooks/h").json()["active"]


def check_a_file_of_keys(bench: Bench) -> None:
    provider, file = Provider(bench), bench.directory / "keys.pem"
    file.write_text("".join(provider.ask(kid=key) for key in ALGORITHMS))
    broker(bench, *provider.settings, f"auth.jwt.public_key={file}")
    for key in ALGORITHMS:
        mqtt(bench, "ann", provider.token(key))
    mqtt(bench, "ann", provider.token("RS512"), expect=0x86)


def check_the_hook(bench: Bench) -> None:
    asked = []

    class Hook(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            asked.append(login := json.loads(self.rfile.read(int(self.headers["content-length"]))))
            self.send_response_only(500 if login["password"] == "crash" else 200)
            self.end_headers()
            self.wfile.write(json.dumps({"result": "allow" if login["password"] == "ldap" else "deny"}).encode())

    server = bench.enter_context(ThreadingHTTPServer((bench.host, 0), Hook))
    threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
    bench.callback(server.shutdown)
    node, api = broker(bench, f"auth.http.url=http://{bench.host}:{server.server_port}/login")

    mqtt(bench, "bob", "ldap")
    assert xmpp(node, "bob", "ldap") == "session_start"
    api.as_user("bob", "ldap")(200, "PUT", "/v1/topics/t", b"1")
    coap = ["coap-client-notls", f"coap://{bench.host}/ps/t?user=bob&password=ldap"]
    assert subprocess.check_output(coap, text=True, timeout=PATIENCE).strip() == "1"
    assert [login["protocol"] for login in asked] == ["mqtt", "xmpp", "http", "coap"]
    assert "bob@localhost" in node.command("user", "list")

    for password, reason, status in [("guess", 0x86, 401), ("crash", 0x88, 503)]:
        mqtt(bench, "bob", password, expect=reason)
        api.as_user("bob", password)(status, "GET", "/v1/topics/t")

    asked.clear()
    for user in ["alice@acme.example", "#", "a+b"]:
        mqtt(bench, user, "ldap", expect=0x86)
    api.as_user("alice@acme.example", "ldap")(401, "GET", "/v1/topics/t")
    mqtt(bench, "juliet", PASSWORD)
    mqtt(bench, "juliet", "ldap", expect=0x86)
    api(201, "POST", "/v1/tokens")
    api.as_user("juliet", "ldap")(401, "GET", "/v1/topics/t")
    assert not asked


if __name__ == "__main__":
    run(globals())
