"""The HTTP API with curl; slixmpp is the other side."""

import asyncio
import re
import socket
import subprocess
from asyncio import to_thread
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench import PASSWORD, PATIENCE, Bench, Receiver, run, until, xmpp
from curl import OPENAPI, PORT, Api, single
from things import SERVICE, Actuator, Sensor, ask

JSON = ["-H", "content-type: application/json"]


def check_values_keep_their_bytes_and_have_a_history(bench: Bench) -> None:
    mechanisms = "auth.mechanisms=SCRAM-SHA-512,SCRAM-SHA-256,SCRAM-SHA-1,PLAIN"
    node, api = single(bench, f"gateway.http.listen_tls={bench.host}:8443", "limits.pubsub.page_entries_max=2", mechanisms)
    assert api(200, "GET", "/openapi.json").json() == OPENAPI
    for body, kind in [(" <é&]]>\r\n".encode(), "text/html"), (bytes(range(256)) * 368, "image/png"), (b"", "a/b")]:
        api(200, "PUT", "/v1/topics/plant/7/w%C3%A4rme", body, "-H", f"content-type: {kind}")
        read = api.as_user("romeo@localhost")(200, "GET", "/v1/topics/plant%2F7%2Fw%C3%A4rme")
        assert (read.body, read.headers["content-type"]) == (body, [kind])
        assert read.headers["content-security-policy"][0].startswith("sandbox;")

    def history(query: str) -> str:
        return "".join(value["text"] for value in api(200, "GET", f"/v1/history/plant?{query}").json()["values"])

    for letter in "abcde":
        api(200, "POST", f"/v1/topics/plant?id={letter}", letter.encode())
    (time,) = api(200, "GET", "/v1/topics/plant?id=c").headers["heronry-time"]
    found = [history(query) for query in ["", "limit=3", "limit=3&oldest=true", f"since={time}", f"until={time}"]]
    assert found == ["abcde", "cde", "abc", "cde", "abc"], found
    api(204, "DELETE", "/v1/topics/plant?id=b")
    assert history("") == "acde"

    for name in ["a", "plant/8", "plant/9", "z"]:
        api(200, "PUT", f"/v1/topics/{name}", b"1")
    page = api(200, "GET", "/v1/topics?prefix=plant&limit=3").json()
    assert page == {"topics": ["plant", "plant/7/wärme", "plant/8"], "more": True}, page
    assert api(200, "GET", "/v1/topics?prefix=plant/&after=plant/8").json() == {"topics": ["plant/9"], "more": False}
    api.as_user("romeo")(403, "DELETE", "/v1/topics/plant")
    api(204, "DELETE", "/v1/topics/plant")
    api.url = "https://localhost:8443"
    api(404, "GET", "/v1/topics/plant", None, "--cacert", str(node.certificate), "--connect-to", f"::{bench.host}:")


def check_bad_input_is_refused_and_the_session_goes_on(bench: Bench) -> None:
    node, api = single(bench, "limits.gateway.body_bytes_max=200KB", "limits.payload_bytes_max=92KiB")
    events = api.events("topic=t")
    for status, *request in [
        (400, "PUT", "/v1/topics/t", b"{none", *JSON),
        (400, "PUT", "/v1/topics/a/+/b", b"1"),
        (400, "PUT", "/v1/topics/a%00", b"1"),
        (400, "PUT", "/v1/topics/a%EF%BF%BF", b"1"),
        (400, "PUT", "/v1/topics/t?retian=false", b"1"),
        (400, "GET", "/v1/history/t?since=yesterday"),
        (400, "GET", "/v1/events"),
        (400, "GET", "/v1/events?topic=t", None, "-H", "last-event-id: x"),
        (400, "POST", "/v1/tokens", {"expires_in": 2**64 - 1}),
        (400, "POST", "/v1/messages/a%20b", b"1"),
        (400, "PATCH", "/v1/things/romeo", {"a": "\0"}),
        (400, "GET", "/v1/things?cursor=x"),
        (404, "GET", "/v2"),
        (413, "PUT", "/v1/topics/t", b"x" * 100_000),
        (413, "PUT", "/v1/topics/t", b"&" * 100_000),
        (413, "POST", "/v1/messages/romeo", b"&" * 100_000),
    ]:
        assert api(status, *request).json()["status"] == status
    api(413, "PUT", "/v1/topics/t", b"x" * 200_001, "-H", "expect: 100-continue", "--expect100-timeout", str(PATIENCE))
    api(200, "PUT", "/v1/topics/t", b"[1]", *JSON)
    assert events.next()["text"] == "[1]"
    assert node.metric('heronry_gateway_requests_total{protocol="http",result="invalid"}') == 16


def check_streams_resume_and_end_with_the_right(bench: Bench) -> None:
    node, api = single(bench)
    romeo = api.as_user("romeo")
    api(200, "PUT", "/v1/topics/a", b"before")
    first, second = romeo.events("topic=a&topic=b"), romeo.events("topic=a")
    api(200, "PUT", "/v1/topics/b", b"\xff")
    assert first.next()["base64"] == "/w=="
    first.process.kill()
    until(lambda: node.metric("heronry_gateway_connections") == 1)
    for text in "123":
        api(200, "PUT", "/v1/topics/a", text.encode())
    resumed = romeo.events("topic=a&topic=b", "-H", f"last-event-id: {first.id}")
    for stream in (second, resumed):
        assert [stream.next()["text"] for _ in "123"] == list("123")

    async def cast_out() -> None:
        juliet = await xmpp(node, "juliet", "xep_0060")
        await juliet.plugin["xep_0060"].modify_affiliations("pubsub.localhost", "a", [("romeo@localhost", "outcast")])
        await juliet.leave()

    asyncio.run(cast_out())
    api(200, "PUT", "/v1/topics/a", b"secret")
    assert (second.next(), resumed.next()) == (None, None)
    romeo(403, "GET", "/v1/topics/a")


def check_access_ends_with_token_password_and_account(bench: Bench) -> None:
    node, api = single(bench)
    token, other, short = (api(201, "POST", "/v1/tokens", body).json() for body in [{}, {"label": "b"}, {"expires_in": 1}])
    api.with_token(token)(403, "POST", "/v1/tokens")
    api.as_user("any", token["token"])(200, "GET", "/v1/topics")
    for stranger in [api.with_token({"token": token["token"][:-1]}), api.as_user("juliet", "x"), api.as_user("nobody")]:
        stranger(401, "GET", "/v1/topics")
    revoked, kept = api.with_token(token).events("topic=t"), api.with_token(other).events("topic=t")
    api.as_user("romeo")(404, "DELETE", f"/v1/tokens/{token['id']}")
    api(204, "DELETE", f"/v1/tokens/{token['id']}")
    api(200, "PUT", "/v1/topics/t", b"1")
    assert (revoked.next(), kept.next()["text"]) == (None, "1")
    api.with_token(token)(401, "GET", "/v1/topics")
    until(lambda: api.with_token(short).attempt("GET", "/v1/topics").status == 401)
    assert [each["label"] for each in api(200, "GET", "/v1/tokens").json()["tokens"]] == ["b"]

    for change in [["disable", "juliet"], ["passwd", "juliet", "--password", "new"]]:
        stream = api.with_token(other).events("topic=t")
        node.command("user", *change)
        assert stream.next() is None
        for client in (api, api.with_token(other)):
            client(401, "GET", "/v1/topics")
        node.command("user", "enable", "juliet")
    assert api.as_user("juliet", "new")(200, "GET", "/v1/tokens").json() == {"tokens": []}


def check_bans_and_throttling_apply_to_the_clients_address(bench: Bench) -> None:
    node, api = single(bench, "limits.rate.failed_logins_per_address_per_minute=1", "edge.http_proxies=127.0.0.9")

    def at(address: str, name: str, password: str = PASSWORD) -> Api:
        return Api(bench, "-u", f"{name}:{password}", "--interface", address)

    at("127.0.0.2", "juliet")(200, "GET", "/v1/topics")
    until(lambda: at("127.0.0.2", "juliet", "wrong").attempt("GET", "/v1/topics").status == 429)
    at("127.0.0.2", "juliet")(429, "GET", "/v1/topics")
    stream = at("127.0.0.3", "romeo").events("topic=t")
    node.command("ban", "add", "127.0.0.3")
    assert stream.next() is None
    at("127.0.0.3", "juliet")(429, "GET", "/v1/topics", None, "-H", "x-forwarded-for: 127.0.0.4")
    at("127.0.0.9", "juliet")(429, "GET", "/v1/topics", None, "-H", "x-forwarded-for: 127.0.0.4, 127.0.0.3")
    api(200, "GET", "/v1/topics")


def check_sessions_and_connections_are_bounded(bench: Bench) -> None:
    limits = ["sessions_max=1", "connections_max=20", "bodies_bytes_max=100"]
    node, api = single(bench, *(f"limits.gateway.{limit}" for limit in limits))
    api(503, "PUT", "/v1/topics/t", b"x" * 101)
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda _: api(200, "PUT", "/v1/topics/t", b"1"), range(8)))
    assert node.command("session", "list").count("juliet@") == 1
    api.as_user("romeo").events("topic=t")
    api(429, "GET", "/v1/topics/t")
    until(lambda: node.metric("heronry_gateway_connections") == 1)
    sockets = [bench.enter_context(socket.create_connection((bench.host, PORT), PATIENCE)) for _ in range(20)]
    assert sockets[-1].recv(1) == b""
    assert node.metric('heronry_gateway_limited_total{limit="connections"}') == 1


def check_an_observer_sees_devices_connect_and_idle_out(bench: Bench) -> None:
    _, api = single(bench, "gateway.presence_observers=juliet@localhost", "limits.gateway.idle_timeout=200ms")
    events = api.events("connections=true&topic=t")
    api.as_user("romeo").events("messages=true").process.kill()
    seen = [(event["type"], event["account"]) for event in (events.next(), events.next())]
    assert seen == [("connected", "romeo@localhost"), ("disconnected", "romeo@localhost")], seen


def check_messages_go_both_ways_and_wait_for_a_stream(bench: Bench) -> None:
    node, api = single(bench)

    async def talk() -> None:
        romeo = await xmpp(node, "romeo")
        api(202, "POST", "/v1/messages/romeo/test", b"<on>")
        assert await romeo.has(1) == ["<on>"]
        romeo.send_message("juliet@localhost", "stored", mtype="chat")
        await romeo.leave()

    asyncio.run(talk())
    events = api.events("messages=true")
    assert events.next().items() >= {"from": "romeo@localhost/test", "text": "stored"}.items()
    api.as_user("romeo")(202, "POST", "/v1/messages/juliet@localhost", b"\0")
    assert events.next()["base64"] == "AA=="
    api(404, "POST", "/v1/messages/nobody", b"1")


def check_things_are_read_set_and_commanded(bench: Bench) -> None:
    node, api = single(bench)

    async def operate() -> None:
        thing, owner = await xmpp(node, "romeo", "xep_0323", "xep_0325", "xep_0050"), await xmpp(node, "juliet")
        for client, verb in ((thing, "register"), (owner, "mine")):
            await ask(client, "set", SERVICE, f"<{verb} xmlns='urn:xmpp:iot:discovery'><str name='KEY' value='k'/></{verb}>")
        await ask(thing, "set", SERVICE, "<bridge xmlns='urn:heronry:things:0' generation='xep'/>")
        await owner.leave()
        # A thread would queue the read-out without waking the event loop.
        thing.plugin["xep_0323"].threaded = False
        sensor, actuator = Sensor("hall"), Actuator("hall")
        sensor._add_field("Power", "numeric", "W")
        sensor._add_field_momentary_data("Power", "239.40")
        actuator._add_control_field("Level", "int", "0")
        thing.plugin["xep_0323"].register_node("hall", sensor, PATIENCE)
        thing.plugin["xep_0325"].register_node("hall", actuator, PATIENCE)
        thing.plugin["xep_0050"].add_command(node="blink", handler=lambda _, session: session | {"notes": [("info", "done")]})

        (field,) = (await to_thread(api, 200, "GET", "/v1/things/romeo?field=Power")).json()["fields"]
        assert (field["node"], field["value"], field["unit"]) == ("hall", 239.4, "W")
        await to_thread(api, 204, "PATCH", "/v1/things/romeo", {"Level": 9})
        assert actuator._get_field_value("Level") == "9"
        assert (await to_thread(api, 200, "POST", "/v1/things/romeo/commands/blink")).json() == {"notes": ["done"]}

        for name in "ab":
            register = f"<register xmlns='urn:xmpp:iot:discovery' nodeId='{name}' selfOwned='true'><num name='V' value='2'/></register>"
            await ask(thing, "set", SERVICE, register)
        romeo = api.as_user("romeo")
        first = (await to_thread(romeo, 200, "GET", "/v1/things?limit=1")).json()
        assert first["more"] and first["things"] == [{"jid": "romeo@localhost", "node": "a", "tags": {"V": 2}}], first
        last = (await to_thread(romeo, 200, "GET", f"/v1/things?cursor={first['cursor']}")).json()
        assert ([found["node"] for found in last["things"]], last["more"], last["cursor"]) == (["b"], False, None), last
        await thing.leave()

    asyncio.run(operate())


def check_the_manual(bench: Bench) -> None:
    _, api = single(bench, f"gateway.callbacks.allow={bench.host}")
    page = (Path(__file__).parents[4] / "docs/connect/http.md").read_text()
    script = "".join(re.findall("```sh\n(.*?)```", page, re.DOTALL)).replace("https://app.example.org", Receiver(bench).url)
    prologue = f'API={api.url}/v1; curl() {{ command curl -fsS "$@"; }}\n'
    assert b'"text":"21.5"' in subprocess.check_output(["sh", "-ec", prologue + script], env=bench.environment)


if __name__ == "__main__":
    run(globals())
