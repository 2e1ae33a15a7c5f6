"""WebSocket (RFC 7395), BOSH (XEP-0124, XEP-0206) and host-meta (XEP-0156), by the letter and with bad input."""

import json
from xml.etree.ElementTree import fromstring

from nodes import PATIENCE, Bench, Node, run, until
from streams import BOSH, FRAMING, Bosh, Tcp, WebSocket


def condition(node: Node, body: bytes) -> str:
    """The terminal binding condition that a BOSH request gets."""
    response = node.http("edge.http", "POST", "/bosh", body)
    root = fromstring(response.body)
    assert (response.status, root.get("type")) == (200, "terminate"), response
    return root.get("condition")


def close_code(stream: WebSocket) -> int:
    stream.expect("close")
    until(lambda: stream.websocket.close_code)
    return stream.websocket.close_code


def check_stanzas_arrive_whole_and_in_order(bench: Bench) -> None:
    node = bench.single()
    romeo = Tcp(node).log_in("romeo")
    for stream in (WebSocket(node), Bosh(node), Bosh(node, "edge.https")):
        assert stream.log_in().resumable().echoes("é€😀" * 25_000)
        texts = [f"{number} {'x' * 1000}" for number in range(200)]
        romeo.send("".join(map(stream.message, texts)))
        assert [stream.text() for _ in texts] == texts
    assert node.metric('heronry_http_streams{binding="bosh"}') == 2


def check_a_session_resumes_from_each_binding_to_each_other(bench: Bench) -> None:
    node = bench.single()
    romeo, juliet = Tcp(node).log_in("romeo"), Tcp(node).log_in().resumable()
    for number, binding in enumerate((WebSocket, Bosh, Tcp, Bosh, WebSocket, Tcp)):
        romeo.send(juliet.message(f"unread {number}"))
        if isinstance(juliet, WebSocket):
            juliet.websocket.close()
        juliet = binding(node).resume(juliet)
        assert juliet.text() == f"unread {number}"
        assert juliet.echoes()


def check_websocket_fragments_pings_and_closing(bench: Bench) -> None:
    node = bench.single()
    stream = WebSocket(node).log_in()
    assert "Sec-WebSocket-Extensions" not in stream.websocket.response.headers
    stream.websocket.send(list("<?xml version='1.0'?>" + stream.message("in pieces")))
    assert stream.text() == "in pieces"
    assert stream.websocket.ping().wait(PATIENCE)
    stream.send(f"<close xmlns='{FRAMING}'/>")
    assert close_code(stream) == 1000
    until(lambda: node.metric('heronry_http_streams{binding="websocket"}') == 0)


def check_bad_websocket_input_gets_its_stream_error(bench: Bench) -> None:
    node = bench.single("limits.rate.enabled=false")
    for message, error in [
        ("<stream:stream xmlns:stream='http://etherx.jabber.org/streams' to='localhost'>", "invalid-namespace"),
        ("<open xmlns='jabber:client' to='localhost' version='1.0'/>", "invalid-namespace"),
        (f"<open xmlns='{FRAMING}' to='elsewhere.example' version='1.0'/>", "host-unknown"),
        ("<!DOCTYPE a [<!ENTITY b 'c'>]><a/>", "restricted-xml"),
        (" " * 10_001, "policy-violation"),
    ]:
        stream = WebSocket(node)
        stream.send(message)
        stream.expect("open")
        assert stream.error() == error, message
    mask = bytes(4)
    for frame, error, code in [
        (b"\x81\x89" + mask + b"<message>", "not-well-formed", 1000),
        (b"\x81\x8a" + mask + b"<iq/><iq/>", "not-well-formed", 1000),
        (b"\x81\x05<iq/>", "bad-format", 1002),
        (b"\x80\x85" + mask + b"<iq/>", "bad-format", 1002),
        (b"\xc1\x85" + mask + b"<iq/>", "bad-format", 1002),
        (b"\x82\x85" + mask + b"<iq/>", "bad-format", 1003),
        (b"\x81\x81" + mask + b"\xff", "unsupported-encoding", 1007),
        (b"\x81\xff" + (1 << 62).to_bytes(8) + mask, "policy-violation", 1009),
    ]:
        stream = WebSocket(node).log_in()
        stream.socket.sendall(frame)
        assert (stream.error(), close_code(stream)) == (error, code), frame


def check_bosh_terms_repeats_and_termination(bench: Bench) -> None:
    node = bench.single()
    stream, romeo = Bosh(node).log_in(), Tcp(node).log_in("romeo")
    assert {
        "wait": "50",
        "hold": "1",
        "requests": "2",
        "ver": "1.6",
        "from": "localhost",
    }.items() <= stream.terms.items()
    assert stream.echoes("once")
    assert b">once<" in node.http("edge.http", "POST", "/bosh", stream.body(stream.rid, stream.message("once"))).body
    stream.post(f"\n<message to='{stream.jid}'><p:x/></message>\n", "xmlns:p='urn:example'")
    assert stream.expect("message").find("{urn:example}x") is not None
    stream.post(romeo.message("goodbye"), "type='terminate'")
    assert stream.response().attrib == {"type": "terminate"}
    assert romeo.text() == "goodbye"
    assert condition(node, stream.body(stream.rid + 1)) == "item-not-found"


def check_bad_bosh_requests_get_their_condition_and_the_stream_lives(bench: Bench) -> None:
    node = bench.single()
    stream, fresh = Bosh(node).log_in(), Bosh(node)
    rid, refused = stream.rid + 1, stream.message("refused")
    for body, expected in [
        (stream.body(rid + 2, refused), "item-not-found"),
        (stream.body(rid - 100, refused), "item-not-found"),
        (fresh.body(rid, refused, "sid='unknown'"), "item-not-found"),
        (stream.body(rid, refused + "<message>"), "bad-request"),
        (stream.body(rid, refused + "text"), "bad-request"),
        (stream.body(rid, "</stream:stream>"), "bad-request"),
        (stream.body(rid, refused)[:-1], "bad-request"),
        (stream.body(2**64 - 1), "bad-request"),
        (b"<!DOCTYPE body [<!ENTITY a 'b'>]>" + stream.body(rid), "bad-request"),
        (f"<body xmlns='{BOSH}' to='localhost'/>".encode(), "bad-request"),
        (b"", "bad-request"),
        (stream.body(rid, refused * 60_000), "policy-violation"),
        (fresh.body(1, refused * 1000, "to='localhost'"), "policy-violation"),
        (fresh.body(1), "improper-addressing"),
        (fresh.body(1, attributes="to='elsewhere.example'"), "host-unknown"),
    ]:
        assert condition(node, body) == expected, body[:200]
    assert stream.echoes()


def check_an_inactive_bosh_session_ends_and_can_be_resumed(bench: Bench) -> None:
    node = bench.single("limits.http.bosh_wait_max=1s")
    stream = Bosh(node).log_in().resumable()
    for attributes in ("", "pause='1'"):
        stream.post(attributes=attributes)
        assert stream.response().attrib == {}
    Tcp(node).log_in("romeo").send(stream.message("kept"))
    until(lambda: node.metric('heronry_http_streams{binding="bosh"}') == 0)
    assert Bosh(node).resume(stream).text() == "kept"


def check_host_meta_in_both_formats(bench: Bench) -> None:
    node, named = bench.single(), Node(bench, 1, "edge.http_url=https://b.example/xmpp/").start().ready()
    for asked, listener, headers, url in [
        (node, "edge.http", {}, "://a.example"),
        (node, "edge.http", {"X-Forwarded-Proto": "https"}, "s://a.example"),
        (node, "edge.https", {}, "s://a.example"),
        (named, "edge.http", {}, "s://b.example/xmpp"),
    ]:
        links = [
            {"rel": "urn:xmpp:alt-connections:websocket", "href": f"ws{url}/ws"},
            {"rel": "urn:xmpp:alt-connections:xbosh", "href": f"http{url}/bosh"},
        ]
        paths = ("/.well-known/host-meta", "/.well-known/host-meta.json")
        xrd, jrd = (asked.http(listener, "GET", path, headers={"Host": "a.example", **headers}) for path in paths)
        assert [link.attrib for link in fromstring(xrd.body)] == json.loads(jrd.body)["links"] == links
        assert xrd.headers["Access-Control-Allow-Origin"] == jrd.headers["Access-Control-Allow-Origin"] == "*"


if __name__ == "__main__":
    run(globals())
