"""checks.py HERONRY CHECK [ARGUMENT...]: one check of federation, in a network of its own. Ends with a traceback if it does not hold."""

import asyncio
import json
import socket
import ssl
import sys

import across
from network import PATIENCE, black_hole, certificate, run_isolated, serve_names, shell, until
from servers import Ejabberd, Heronry, Prosody, cluster, start
from streams import SASL, expect, pose_as

A, B = "127.0.0.2", "127.0.0.3"
NAMES = f"a A {A}\n*.a A {A}\nb A {B}\n"
EXTERNAL = f"<auth {SASL} mechanism='EXTERNAL'>=</auth>"
UNDER_WAY = 200  # messages that a device sends ahead of those that have arrived


async def interoperates(product: str, proof: str) -> None:
    """With another product, whichever side begins, also after a restart of either."""
    external = proof == "certificate"
    certificate("a.example", "DNS:a.example,DNS:*.a.example")
    certificate("b.example", trusted=external)
    direct = "" if external else "_xmpps-server._tcp.a SRV 0 0 5270 a\n_xmpps-server._tcp.b SRV 0 0 5270 b"
    await serve_names(f"{NAMES}_xmpp-server._tcp.a SRV 1 0 5269 a\n{direct}")
    ours = Heronry("a.example", A)
    theirs = {"prosody": Prosody, "ejabberd": Ejabberd}[product]("b.example", B, external=external)
    await start(ours, theirs)
    await ours.tests("b.example", f"{'sasl' if external else 'dialback':12} the server accepts us")
    here, there = await ours.device(), await theirs.device()
    extended = external and product == "prosody"
    expected = [(proof, True, True)] if extended else [(proof, True, False)] * 2

    async def is_settled() -> None:
        await until(lambda: ours.streams("proof", "tls", "acknowledged") == expected and ours.pairs()[0]["queued"] == 0)

    await here.talks_with(there)
    await is_settled()

    await ours.stop()
    await ours.start()
    here = await ours.device()
    await there.talks_with(here)
    await is_settled()

    await theirs.stop(kill=True)
    await until(lambda: not ours.streams())
    answer, _ = await asyncio.gather(here.pings("b.example"), theirs.start())
    expect(answer, "result")
    there = await theirs.device()
    await here.talks_with(there)
    disco = "<iq type='get' id='1' to='pubsub.a.example'><query xmlns='http://jabber.org/protocol/disco#info'/></iq>"
    expect(await there.ask(disco), "identity")


async def things() -> None:
    """A search in a ring of three registries finds each thing once; a thing is claimed and controlled from another domain."""
    await serve_names(f"{NAMES}*.b A {B}\n*.c A 127.0.0.4")
    brokers = []
    for name, ip in zip("abc", [A, B, "127.0.0.4"], strict=True):
        certificate(f"{name}.example", f"DNS:{name}.example,DNS:*.{name}.example")
        peers = [f"things.{other}.example" for other in "abc" if other != name]
        brokers.append(Heronry(f"{name}.example", ip, {"things.peers": peers}))
    await start(*brokers)
    owner, lamp, meter = [await broker.device() for broker in brokers]

    def request(kind: str, name: str, verb: str, attributes: str = "", tags: str = "<str name='KEY' value='k'/>") -> str:
        payload = f"<{verb} xmlns='urn:xmpp:iot:discovery' {attributes}>{tags}</{verb}>"
        return f"<iq type='{kind}' id='1' to='things.{name}.example'>{payload}</iq>"

    expect(await meter.ask(request("set", "c", "register", "selfOwned='true'")), "result")
    expect(await lamp.ask(request("set", "b", "register")), "result")
    expect(await owner.ask(request("set", "b", "register")), "forbidden")
    expect(await owner.ask(request("set", "b", "mine")), "claimed")
    expect(await lamp.next(), "claimed")
    expect(await owner.ask(request("get", "a", "search", "distributed='true'", "")), "debby")
    found = [thing.get("jid") for _ in brokers for thing in (await owner.next()).findall(".//{*}thing")]
    assert sorted(jid.split("@")[1] for jid in found) == ["b.example", "c.example"], found

    await lamp.ask("<presence/>")
    await lamp.ask("<iq type='set' id='2' to='things.b.example'><bridge xmlns='urn:heronry:things:0' generation='xep'/></iq>")
    twin = f"{lamp.jid.split('@')[0]}@things.b.example"
    owner.send(f"<iq type='set' id='3' to='{twin}'><set xmlns='urn:xmpp:iot:control'><int name='Level' value='7'/></set></iq>")
    lamp.send(f"<iq type='result' id='{(await lamp.next()).get('id')}' to='things.b.example'/>")
    expect(await owner.next(), "setResponse")


async def rooms() -> None:
    """A user of Prosody visits a room here, and is removed when its server has lost it."""
    certificate("a.example", "DNS:a.example,DNS:*.a.example")
    certificate("b.example")
    await serve_names(NAMES)
    ours, theirs = Heronry("a.example", A, {"muc.lock_new_rooms": False}), Prosody("b.example", B, external=True)
    await start(ours, theirs)
    here, there = await ours.device(), await theirs.device()
    room = "hall@conference.a.example"
    enter = f"<presence to='{room}/{{}}'><x xmlns='http://jabber.org/protocol/muc'/></presence>"
    speak = f"<message type='groupchat' to='{room}'><body>hark</body></message>"

    expect(await there.ask(enter.format("guest")), "not-allowed")
    expect(await here.ask(enter.format("host")), "status")
    expect(await here.next(), "subject")
    there.send(enter.format("guest") + speak)
    for device, names in [(there, ["item", "status", "subject", "body"]), (here, ["item", "body"])]:
        for name in names:
            expect(await device.next(), name)
    here.chat(f"{room}/guest", "psst")
    await there.hears("psst")

    await theirs.stop(kill=True)
    await until(lambda: not ours.streams())
    await theirs.start()
    expect(await here.ask(speak), "body")
    while (removal := await here.next()).get("type") != "unavailable":
        pass
    assert removal.find(".//{*}status").get("code") == "333"


async def multicast() -> None:
    """XEP-0033: an account reaches other domains; a sender of another domain reaches accounts only."""
    await serve_names(NAMES)
    certificate("a.example")
    certificate("b.example")
    a, b = Heronry("a.example", A), Heronry("b.example", B)
    await start(a, b)
    here, there = await a.device(), await b.device()

    def message(service: str, recipient: str) -> str:
        header = f"<addresses xmlns='http://jabber.org/protocol/address'><address type='bcc' jid='{recipient}'/></addresses>"
        return f"<message id='m' to='{service}'>{header}<body>copied</body></message>"

    for service in ["a.example", "b.example"]:
        here.send(message(service, there.jid))
        expect(await there.next(), "body")
    expect(await here.ask(message("b.example", here.jid)), "forbidden")


async def dialing() -> None:
    """Service records, fall-back, IPv6 and IDNA; and what senders and operators learn when there is no server."""
    certificate("a.example")
    certificate("b.example", "DNS:b.example,DNS:xn--bcher-kva.example,DNS:weights.example")
    await serve_names(f"""{NAMES}
        silent A 127.0.0.4\n closed A 127.0.0.5\n hole A 127.0.0.6\n inside A 127.0.9.1\n unknown A {B}
        xn--bcher-kva AAAA ::1
        _xmpp-server._tcp.none SRV 0 0 0 .
        _xmpp-server._tcp.b SRV 1 0 5269 closed
        _xmpps-server._tcp.b SRV 2 0 5269 b
        _xmpp-server._tcp.b SRV 3 65535 5269 hole
        _xmpps-server._tcp.b SRV 3 0 5270 b
        _xmpp-server._tcp.b SRV 4 0 5269 b
        _xmpp-server._tcp.weights SRV 1 65535 5269 b
        _xmpps-server._tcp.weights SRV 1 0 5270 b""")
    black_hole("127.0.0.6")
    times = {"queue_timeout": "4s", "negotiation_timeout": "3s", "connect_timeout": "1h"}
    limits = {f"limits.federation.{key}": time for key, time in times.items()}
    a = Heronry("a.example", A, limits | {"federation.blocked_networks": ["127.0.9.0/24"]})
    domains = ["b.example", "bücher.example", "weights.example"]
    b = Heronry("b.example", B, {"domains": domains, "federation.listen": [f"{B}:5269", "[::1]:5269"]})
    await start(a, b)
    await a.tests("b.example", f"connected to {B}:5270")
    await a.tests("BÜCHER.example", "connected to [::1]:5269")
    for _ in range(5):
        await a.tests("weights.example", f"connected to {B}:5269")
    device = await a.device()
    expect(await device.pings("bücher.example"), "result")
    for domain, reason in [
        ("nowhere", "dns: nowhere.example has no address"),
        ("none", "dns: the SRV record says"),
        ("inside", "dns: inside.example is in federation.blocked_networks"),
        ("unknown", "stream: the server says host-unknown"),
    ]:
        await a.tests(f"{domain}.example", f"fails at {reason}")
        expect(await device.pings(f"{domain}.example"), "remote-server-not-found")
    with socket.create_server(("127.0.0.4", 5269)):
        for domain in ["silent", "closed", "hole"]:
            device.chat(f"meter@{domain}.example", "anybody there?")
        await a.tests("closed.example", "fails at tcp")
        await a.tests("silent.example", "fails at stream: the server does not answer")
        for _ in range(3):
            expect(await device.next(), "remote-server-timeout")
    assert a.metric('heronry_federation_bounces_total{condition="remote-server-timeout"}') == 3
    assert "failed at tcp" in a.run("federation", "status").stdout


async def certificates() -> None:
    """Which certificates prove a domain, and that neither they nor dialback let a server pass for another."""
    for name, names in [
        ("a.example", ""),
        ("c.example", ""),
        ("wildcard", "DNS:*.example"),
        ("address", "otherName:1.3.6.1.5.5.7.8.5;UTF8:b.example"),
        ("account", "otherName:1.3.6.1.5.5.7.8.5;UTF8:meter@b.example"),
        ("service", "otherName:1.3.6.1.5.5.7.8.7;IA5:_xmpp-server.b.example"),
        ("mail", "otherName:1.3.6.1.5.5.7.8.7;IA5:_smtp.b.example"),
    ]:
        certificate(name, names)
    certificate("self-signed", "DNS:b.example", trusted=False)
    certificate("b.example", seconds=-60)
    await serve_names(NAMES)
    a, b = Heronry("a.example", A, {"federation.require_certificate": ["*"]}), Heronry("b.example", B)
    await start(a, b)
    for name in ["wildcard", "address", "service"]:
        stream, _ = await pose_as("b.example", A, name)
        expect(await stream.ask(EXTERNAL), "success")
        await stream.restart()
        expect(await stream.ask("<message from='c.example' to='a.example'/>"), "invalid-from")
    claim = "<db:result from='b.example' to='a.example'>0123</db:result>"
    for name in ["c.example", "account", "mail", "self-signed", "b.example", ""]:
        stream, _ = await pose_as("b.example", A, name)
        expect(await stream.ask(EXTERNAL), "failure")
        expect(await stream.ask(claim), "not-authorized")
    await a.tests("b.example", "fails at certificate: the certificate has expired")
    await b.tests("a.example", "fails at dialback: the server answers not-authorized")

    certificate("expiring", "DNS:b.example", seconds=3)
    expiring, _ = await pose_as("b.example", A, "expiring")
    expect(await expiring.ask(EXTERNAL), "success")
    await expiring.restart()
    a.configure({"federation.require_certificate": []})
    await until(lambda: b.run("federation", "test", "a.example").returncode == 0)
    stream, _ = await pose_as("b.example", A, "c.example")
    expect(await stream.ask(claim), "invalid")
    expect(await expiring.next(), "reset")


async def dane() -> None:
    """TLSA records vouch for a self-signed certificate or a private authority, if they are signed."""
    names = [f"{name}.signed.example" for name in ["b", "wrong", "forged"]] + ["b.example"]
    certificate("a.signed.example")
    certificate(names[0], trusted=False)
    key = shell(f"openssl pkey -in {names[0]}.pem -pubout -outform der | sha256sum | cut -d' ' -f1")
    authority = shell("openssl x509 -in ca.pem -outform der | sha512sum | cut -d' ' -f1")

    def server(name: str, ip: str, tlsa: str) -> str:
        return f"{name} A {ip}\n_xmpp-server._tcp.{name} SRV 0 0 5269 {name}\n_5269._tcp.{name} TLSA {tlsa}\n"

    signed = server("a", A, f"2 0 2 {authority}") + server("b", B, f"3 1 1 {key}")
    signed += server("wrong", B, "3 1 1 " + "1" * 64) + server("forged", B, "3 1 1 " + "2" * 64)
    await serve_names(server("b", B, f"3 1 1 {key}"), signed, forge=("2" * 64, key))
    a = Heronry("a.signed.example", A, {"federation.require_dane": [names[0], "b.example"]})
    b = Heronry(names[0], B, {"domains": names, "federation.require_dane": ["*"], "federation.bidirectional": False})
    await start(a, b)
    await (await a.device()).talks_with(await b.device())
    assert a.streams("proof") == b.streams("proof") == [("dane",)] * 2
    await a.tests("wrong.signed.example", "fails at certificate: no TLSA record matches")
    await a.tests("forged.signed.example", "fails at dns")
    await a.tests("b.example", "fails at certificate: DANE is required")


async def posh() -> None:
    """A domain's web site vouches for the certificate of its hosting provider."""
    certificate("a.example")
    certificate("b.example", "DNS:hosting.example", trusted=False)
    certificate("web", "DNS:b.example,DNS:hosting.example")
    await serve_names(f"{NAMES}hosting A {B}\nuncertified A {B}")
    fingerprint = shell("openssl x509 -in b.example.pem -outform der | openssl sha256 -binary | base64")
    listed = {"fingerprints": [{"sha-256": fingerprint}], "expires": 60}
    well_known = b"/.well-known/posh/xmpp-server.json"
    pages = {well_known: {"url": "https://hosting.example/posh", "expires": 60}, b"/posh": listed}

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        page = json.dumps(pages[(await reader.readuntil(b"\r\n\r\n")).split()[1]])
        writer.write(f"HTTP/1.1 200 OK\r\ncontent-length: {len(page)}\r\n\r\n{page}".encode())
        writer.close()

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("web.pem")
    a = Heronry("a.example", A, {"federation.require_certificate": ["*"], "federation.bidirectional": False})
    b = Heronry("b.example", B)
    async with await asyncio.start_server(serve, B, 443, ssl=context):
        await start(a, b)
        await (await a.device()).talks_with(await b.device())
        assert a.streams("proof") == [("posh",)] * 2
        for change in [
            {"fingerprints": [{"sha-256": fingerprint[::-1]}]},
            {"expires": 0},
            {"url": "https://uncertified.example/posh"},
            {"padding": "x" * 20000},
        ]:
            pages[well_known] = listed | change
            await a.tests("b.example", "fails at certificate")


async def policy() -> None:
    """A domain that is taken off `allow` is silent a second later, and an idle one leaves nothing."""
    certificate("a.example")
    certificate("b.example")
    await serve_names(NAMES)
    a = Heronry("a.example", A, {"federation.allow": ["b.example"], "limits.federation.idle_timeout": "3s"})
    b = Heronry("b.example", B)
    await start(a, b)
    here, there = await a.device(), await b.device()
    await here.talks_with(there)
    assert a.streams("sends", "receives", "acknowledged") == [(True, True, True)]
    a.configure({"federation.allow": ["c.example"]})
    await asyncio.sleep(1)
    for sender, recipient in [(there, here), (here, there)]:
        sender.chat(recipient.jid, "too late")
        expect(await sender.next(), "remote-server-not-found")
    await a.tests("b.example", "fails at policy: the domain is not in federation.allow")
    a.configure({"federation.allow": ["b.example"]})
    await until(lambda: a.run("federation", "test", "b.example").returncode == 0)
    await here.talks_with(there)
    await until(lambda: a.pairs() == b.pairs() == [] and a.metric("heronry_federation_streams") == 0)


async def limits() -> None:
    """The streams of one domain share its limits."""
    certificate("a.example")
    certificate("wildcard", "DNS:*.example")
    await serve_names(NAMES)
    bounds = {"limits.federation.domain_streams_max": 2, "limits.federation.domain_stanzas_per_minute": 20}
    a = Heronry("a.example", A, bounds | {"limits.rate.enabled": True})
    await a.start()
    device, streams = await a.device(), []
    for domain, is_throttled in [("b.example", False), ("c.example", False), ("b.example", True)]:
        stream, _ = await pose_as(domain, A, "wildcard")
        streams.append(stream)
        await stream.ask(EXTERNAL)
        await stream.restart()
        for number in range(13):
            stream.send(f"<message from='{domain}' to='{device.jid}' type='chat'><body>{number}</body></message>")
            await device.hears(number)
        assert (a.metric("heronry_federation_throttled_total") > 0) == is_throttled
    third, _ = await pose_as("b.example", A, "wildcard")
    third.send(EXTERNAL)
    assert b"<resource-constraint" in await asyncio.wait_for(third.reader.read(), PATIENCE)


async def failover(messages: str) -> None:
    """So many messages between two clusters, half each way, arrive once and in order while each core is killed."""
    certificate("a.example", trusted=False)
    certificate("b.example")
    # Keys that one edge of a.example makes are verified by any.
    await serve_names("a A 127.0.1.4\na A 127.0.1.5\nb A 127.0.2.4")
    a, b = cluster("a.example", "127.0.1", edges=2), cluster("b.example", "127.0.2", edges=1)
    await start(*a, *b)
    here, there = await a[3].device(), await b[3].device()
    await here.talks_with(there)
    streams = b[3].streams("address", "acknowledged")
    share = -(-int(messages) // 6)

    async def exchange(numbers: range) -> None:
        for number in numbers:
            for sender, recipient in [(here, there), (there, here)]:
                if number < 3 * share:
                    sender.chat(recipient.jid, number)
                if number >= UNDER_WAY:
                    await recipient.hears(number - UNDER_WAY)

    for turn in range(3):
        await until(lambda: all(node.run("status").returncode == 0 for node in a[:3] + b[:3]))
        numbers = range(turn * share, (turn + 1) * share)
        await exchange(numbers[: share // 2])
        await asyncio.gather(a[turn].stop(kill=True), b[turn].stop(kill=True))
        await exchange(numbers[share // 2 :])
        await start(a[turn], b[turn])
    await exchange(range(3 * share, 3 * share + UNDER_WAY))
    await here.talks_with(there)
    assert b[3].streams("address", "acknowledged") == streams, "a core has taken a stream with it"

    # The queue outlives the edge that holds its stream.
    await until(lambda: a[0].pairs()[0]["queued"] == b[0].pairs()[0]["queued"] == 0)
    holder, other = sorted(a[3:], key=lambda edge: -edge.metric("heronry_federation_streams"))
    here = await other.device("survivor")
    await holder.stop(kill=True)
    await here.talks_with(there)


if __name__ == "__main__":
    run_isolated(lambda: (vars(across) | globals())[sys.argv[2]](*sys.argv[3:]))
