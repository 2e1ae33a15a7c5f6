"""Origins, TLS, proxies, bans, limits and shutdown at the HTTP listeners."""

import base64
from contextlib import suppress

from nodes import Bench, Headers, Node, run
from streams import BOSH, FRAMING, SASL, Bosh, Tcp, WebSocket, name

UPGRADE = {
    "Connection": "Upgrade",
    "Upgrade": "websocket",
    "Sec-WebSocket-Version": "13",
    "Sec-WebSocket-Key": base64.b64encode(bytes(16)).decode(),
    "Sec-WebSocket-Protocol": "chat, xmpp",
}
CREATE = f"<body xmlns='{BOSH}' rid='1' to='localhost'/>"
ADMITTED = (101, 200)


def statuses(node: Node, headers: Headers) -> tuple[int, int]:
    """What a new WebSocket and a new BOSH session get."""
    websocket = node.http("edge.http", "GET", "/ws", headers=UPGRADE | headers)
    return websocket.status, node.http("edge.http", "POST", "/bosh", CREATE, headers).status


def check_origins(bench: Bench) -> None:
    node = bench.single("edge.origins=https://App.example:443/,https://*.things.example")
    assert statuses(node, {}) == ADMITTED
    for origin in ("https://app.example", "https://a.b.things.example"):
        assert statuses(node, {"Origin": origin}) == ADMITTED
        preflight = node.http("edge.http", "OPTIONS", "/bosh", headers={"Origin": origin})
        assert preflight.headers["Access-Control-Allow-Origin"] == origin
    for origin in ("http://app.example", "https://app.example.org", "https://allthings.example", "null"):
        assert statuses(node, {"Origin": origin}) == (403, 403)


def check_bad_http_requests(bench: Bench) -> None:
    node = bench.single("limits.before_auth.header_timeout=3s")
    silent = node.connect("edge.http")
    for path, headers, status in [
        ("/ws", {}, 426),
        ("/ws", UPGRADE | {"Sec-WebSocket-Protocol": "chat"}, 400),
        ("/ws", {"Cookie": "x" * 33_000}, 431),
        ("/bosh", {}, 405),
        ("/metrics", {}, 404),
        ("/.well-known/host-meta", {"Host": "<a>"}, 400),
    ]:
        assert node.http("edge.http", "GET", path, headers=headers).status == status, (path, status)
    assert silent.sock.recv(1) == b""


def check_unencrypted_streams(bench: Bench) -> None:
    strict, lax = bench.single(), Node(bench, 1, "tls.required=false").start().ready()
    clear = {"X-Forwarded-Proto": "http"}
    assert statuses(strict, clear) == (403, 403)
    secure = Bosh(strict, "edge.https").log_in()
    assert b"item-not-found" in strict.http("edge.http", "POST", "/bosh", secure.body(secure.rid + 1), clear).body
    assert secure.echoes()
    for binding in (WebSocket, Bosh):
        stream = binding(lax, headers=clear)
        features = stream.features()
        assert "starttls" not in map(name, features)
        assert {mechanism.text for mechanism in features.iterfind(".//{*}mechanism")} == {"SCRAM-SHA-1", "ANONYMOUS"}
        stream.send("<starttls xmlns='urn:ietf:params:xml:ns:xmpp-tls'/>")
        stream.expect("failure")


def check_bans_behind_the_proxy_protocol(bench: Bench) -> None:
    node = bench.single("edge.proxies=127.0.0.0/8")
    banned, other = (f"PROXY TCP4 127.0.2.{host} 127.0.0.1 1 1\r\n".encode() for host in (7, 8))
    streams = [binding(node, preamble=banned).log_in() for binding in (Tcp, WebSocket, Bosh)]
    streams[-1].hold()
    bystander = Bosh(node, "edge.https", preamble=other).log_in()
    node.command("ban", "add", "127.0.2.7")
    assert [stream.error() for stream in streams] == ["policy-violation"] * 3
    with suppress(ConnectionResetError):
        assert node.connect("edge.http", banned + b"GET /ws HTTP/1.1\r\n\r\n").sock.recv(1) == b""
    assert bystander.echoes()


def check_bans_and_limits_behind_a_reverse_proxy(bench: Bench) -> None:
    limits = ["limits.before_auth.connections_per_address_max=1", "limits.rate.failed_logins_per_address_per_minute=1"]
    node = bench.single(f"edge.http_proxies=127.0.0.1,{bench.host}", "edge.banned=127.0.2.1", *limits)
    banned, one, two = ({"X-Forwarded-For": f"127.0.2.1, 127.0.2.{host}, 127.0.0.1"} for host in (1, 2, 3))
    assert statuses(node, banned) == (403, 403)
    waiting = WebSocket(node, headers=one)
    assert statuses(node, one) == (429, 429)
    waiting.log_in()
    established = Bosh(node, headers=one).log_in()
    mistyped = WebSocket(node, headers=one)
    mistyped.features()
    secret = base64.b64encode(b"\0juliet\0wrong").decode()
    mistyped.send(f"<auth xmlns='{SASL}' mechanism='PLAIN'>{secret}</auth>")
    mistyped.expect("failure")
    assert b"failed logins" in node.http("edge.http", "POST", "/bosh", CREATE, one).body
    assert established.echoes()
    assert WebSocket(node, headers=two).log_in().echoes()


def check_only_proxies_name_the_client(bench: Bench) -> None:
    assert statuses(bench.single("edge.banned=127.0.2.1"), {"X-Forwarded-For": "127.0.2.1"}) == ADMITTED


def check_sessions_resume_after_a_restart(bench: Bench) -> None:
    node = bench.single()
    streams = [binding(node).log_in().resumable() for binding in (WebSocket, Bosh)]
    streams[-1].hold()
    node.process.terminate()
    assert [stream.error() for stream in streams] == ["system-shutdown"] * 2
    # The broker listens until the client has closed the stream, too.
    streams[0].send(streams[1].message("last words"))
    streams[0].send(f"<close xmlns='{FRAMING}'/>")
    assert node.process.wait() == 0
    node.start().ready()
    websocket, bosh = (type(stream)(node).resume(stream) for stream in streams)
    assert bosh.text() == "last words"
    # XEP-0198 §5: what is not acknowledged is sent again.
    for text in ["last words", "again"][websocket.acknowledged :]:
        websocket.send(bosh.message(text))
    assert bosh.text() == "again"


def check_bad_settings_are_named(bench: Bench) -> None:
    for setting in [
        "edge.origins=app.example",
        "edge.origins=https://app.example/chat",
        "edge.http_url=wss://a.example",
        "edge.http_proxies=proxy",
        "limits.http.head_bytes_max=1KiB",
        "upload.url=files.example",
        "upload.store=ftp://files.example",
        "upload.retention=0s",
    ]:
        done = Node(bench, 0, setting).attempt("config", "show")
        assert done.returncode != 0, setting
        assert setting.split("=")[0] in done.stderr, done.stderr


if __name__ == "__main__":
    run(globals())
