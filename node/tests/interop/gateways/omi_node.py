"""The O-MI node over HTTP and WebSocket: data, dialects, subscriptions and bad input."""

from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlencode

from bench import Bench, Receiver, run, until
from omi_peer import Peer, Response, Socket, odf, parse, request, result, single
from websockets.exceptions import ConnectionClosed


def history(peer: Peer, path: str) -> None:
    for times in ([3, 5, 2], [4, 1]):
        values = "".join(f"<value type='xs:int' unixTime='{time}'>{time}</value>" for time in times)
        peer.send(request("write", odf(path, values))).expect(200)
    period = {"begin": "1970-01-01T00:00:02", "end": "1970-01-01T01:00:04+01:00"}
    for query, expected in [
        ({}, "5"),
        ({"newest": 2}, "45"),
        ({"oldest": 2}, "12"),
        (period, "234"),
        ({"newest": 1, **period}, "4"),
        ({"all": "true", "newest": 1}, "12345"),
    ]:
        assert peer.read(path, **query).expect(200).values == list(expected), query
    assert peer.read(path).all("value")[0].attrib == {"type": "xs:int", "unixTime": "5", "dateTime": "1970-01-01T00:00:05Z"}


def details(peer: Peer, top: str) -> None:
    unit = "<MetaData><InfoItem name='unit'><value>km/h</value></InfoItem></MetaData>"
    item = f"<InfoItem name='v/max'><value q='good'>9</value>{unit}<description>top</description></InfoItem>"
    peer.send(request("write", f"<Object type='Car'><id>{top}</id><id idType='VIN'>7</id>{odf('empty/')}{item}</Object>")).expect(200)
    peer.write(f"{top}/wheel/bar", 2).expect(200)
    found = peer.read(f"{top}/").expect(200)
    assert (found.names, found.values, found.all("Object")[0].get("type")) == (["v/max", "bar"], ["9", "2"], "Car")
    assert [id_.text for id_ in found.all("id")] == [top, "7", "empty", "wheel"]
    assert peer.read(f"{top}/", maxlevels=1).values == ["9"]
    found = peer.send(request("read", odf(f"{top}/", "<InfoItem name='v/max'><description/><MetaData/></InfoItem>")))
    assert (found.values, found.all("description")[0].text) == (["km/h", "9"], "top")
    partly = peer.send(request("read", odf(f"{top}/a") + odf(f"{top}/wheel/") + odf("nothing/")))
    assert partly.expect(200, 404).names == ["bar", "a"]

    assert top in [id_.text for id_ in parse(peer.http("GET", "/Objects")[0]).iterfind("*/{*}id")]
    assert peer.http("GET", f"/Objects/{top}/v%2Fmax/value") == (b"9", 200)
    assert b"km/h" in peer.http("GET", f"/Objects/{top}/v%2Fmax/MetaData")[0]
    Peer(peer.bench, "romeo").send(request("delete", odf(f"{top}/"))).expect(403)
    peer.send(request("delete", odf(f"{top}/"))).expect(200)
    peer.read(f"{top}/").expect(404)
    assert peer.http("GET", f"/Objects/{top}")[1] == 404


def dialects(peer: Peer) -> None:
    for name, omi, objects, encoding in [("qlm", "QLMmi.xsd", "QLMdf.xsd", "utf-16"), ("omi", "omi.xsd", "odf.xsd", "latin1")]:
        for verb, value in [("write", f"<value><![CDATA[<{name}°]]><!-- no text --></value>"), ("read", "")]:
            found = peer.post(
                f"""<?xml version="1.0" encoding="{encoding}"?>\r\n<!-- a comment -->
                <p:{name}Envelope xmlns:p="{omi}" version="1.0" ttl="0"><p:{verb} msgformat="QLM_mf.xsd">
                  <p:msg xmlns="{objects}"><Objects>{odf("old/t", value)}</Objects></p:msg>
                </p:{verb}></p:{name}Envelope>""".encode(encoding)
            ).expect(200)
        assert (found.root.tag, found.root.findtext(f".//{{{objects}}}value")) == (f"{{{omi}}}{name}Envelope", f"<{name}°")
    both = peer.envelope(result("old/t", "1 + 1") + request("read", odf("old/t")))
    assert peer.post(urlencode({"msg": both})).expect(200, 200).values == ["1 + 1"]


def other_formats(peer: Peer) -> None:
    peer.send("<write msgformat='csv'><msg>1,2\n3,4</msg></write>").expect(200)
    assert peer.send("<read msgformat='csv'><msg/></read>").all("msg")[0].text == "1,2\n3,4"
    assert peer.read("juliet/csv").values == ["1,2\n3,4"]
    topic = "<nodeList><node>xmpp:pubsub.localhost?;node=hall</node></nodeList>"
    peer.send(f"<write msgformat='obix'>{topic}<msg><real xmlns='urn:obix' val='6'/></msg></write>").expect(200)
    assert peer.send(f"<read msgformat='obix'>{topic}<msg/></read>").all("real")[0].get("val") == "6"


def bad_input(peer: Peer) -> None:
    good = peer.envelope(request("read", odf("old/t")))
    for document, named in [(good.replace("ttl='0'", ""), "ttl"), (good[:-9], "XML"), ("{}", "XML"), ("<!DOCTYPE a>" + good, "XML")]:
        refused = peer.post(document).expect(400)
        assert refused.status == 400 and named in refused.all("return")[0].get("description")
    for headers in [{"authorization": ""}, {"authorization": "Basic anVsaWV0Om5v"}, {"origin": "http://other.test"}]:
        assert peer.post(good, **headers).expect(401).status == 401
    for attributes in [{"interval": -1}, {"callback": "0"}, {"callback": "mailto:a"}, {"node": "xmpp:%zz"}]:
        peer.read("old/t", **attributes).expect(400)
    peer.write("old/t", "x" * 1_100_000).expect(413)
    peer.send(request("write", "".join(odf(f"many/{n}") for n in range(2001)))).expect(413)
    peer.send(request("delete", "")).expect(400)
    peer.poll("7").expect(404)
    peer.post(good).expect(200)


def check_data(bench: Bench) -> None:
    _, peer = single(bench)
    for version in ("1.0", "2.0"):
        history(Peer(bench, version=version), f"meter/{version}")
        details(Peer(bench, version=version), f"car-{version}")
    dialects(peer)
    other_formats(Peer(bench, version="1.0"))
    bad_input(peer)


def polls(peer: Peer, other: Peer) -> None:
    events, new = peer.read("plant/", -1, interval=-1).id, peer.read("plant/7/", -1, interval=-2).id
    for path, value in [("plant/t", 1), ("plant/t", 2), ("plant/7/u", 3)]:
        other.write(path, value).expect(200)
    with ThreadPoolExecutor() as pool:
        assert sorted(found.values for found in pool.map(peer.poll, [events] * 3)) == [[], [], ["1", "2", "3"]]
    assert [peer.poll(new).values for _ in range(2)] == [["3"], []]
    other.poll(events).expect(404)
    other.cancel(events).expect(404)
    peer.cancel(events).expect(200)
    peer.poll(events).expect(404)
    peer.read("plant/none", -1, interval=-1).expect(404)


def callbacks(peer: Peer) -> None:
    once, events = Receiver(peer.bench), Receiver(peer.bench)
    id_ = peer.read("plant/t", callback=once.url).expect(200).id
    found = Response(once.next().body)
    assert (found.id, found.values) == (id_, ["2"])
    statuses = iter([503])
    events.status = lambda _: next(statuses, 200)
    id_ = peer.read("plant/", -1, interval=-1, callback=events.url).expect(200).id
    peer.write("plant/t", 4)
    assert [Response(events.next().body).values for _ in range(2)] == [["4"], ["4"]]
    peer.write("plant/8/new", 5)
    assert Response(events.next().body).values == ["5"]
    peer.cancel(id_).expect(200)


def check_subscriptions(bench: Bench) -> None:
    (node, peer), ticks = single(bench), Receiver(bench)
    peer.write("plant/t", 0)
    peer.write("clock/t", "same")
    sampled, brief = peer.read("clock/t", -1, interval=1).id, peer.read("clock/t", 1, interval=-1).id
    ticking = peer.read("clock/t", -1, interval=1, callback=ticks.url).id
    peer.read("clock/t", 1, interval=-1, callback=ticks.url).expect(200)
    polls(Peer(bench, version="1.0"), Peer(bench, "romeo"))
    callbacks(peer)
    assert [Response(ticks.next().body).values for _ in range(2)] == [["same"], ["same"]]
    assert peer.poll(sampled).values[:2] == ["same", "same"]
    peer.poll(brief).expect(404)
    peer.cancel(ticking).expect(200)
    until(lambda: node.metric("heronry_gateway_jobs") == 0)

    events = Receiver(bench)
    pushed, polled = peer.read("plant/t", -1, interval=-1, callback=events.url).id, peer.read("plant/t", -1, interval=-1).id
    node.kill()
    node.start().ready()
    peer.write("plant/t", 6).expect(200)
    found = Response(events.next().body)
    assert (found.id, found.values, peer.poll(polled).values) == (pushed, ["6"], ["6"])


def check_websocket(bench: Bench) -> None:
    node, peer = single(bench, "gateway.callbacks.allow=")
    client, own = Socket(bench, "romeo"), Receiver(bench)
    for message, code in [("<", 400), (client.envelope(request("read", "")), 401)]:
        client.socket.send("")
        client.socket.send(message)
        client.next().expect(code)
    client.write("plant/t", 1).expect(200)
    client.read("plant/t", callback=own.url).expect(403)
    client.read("plant/t", node=own.url).expect(403)
    assert own.calls.empty()
    id_ = client.read("plant/t", interval=-1, callback=0).expect(200).id
    peer.write("plant/t", 2)
    pushed = client.next()
    assert (pushed.id, pushed.values) == (id_, ["2"])
    client.cancel(id_).expect(200)

    id_ = peer.read("romeo/door", -1, targetType="device").expect(202).id
    assert client.next().names == ["door"]
    client.send(result("romeo/door", "open")).expect(200)
    assert peer.poll(id_).values == ["open"]

    node.command("user", "passwd", "romeo@localhost", "--password", "another one")
    try:
        raise AssertionError(client.next().codes)
    except ConnectionClosed as closed:
        assert closed.rcvd.code == 1008


if __name__ == "__main__":
    run(globals())
