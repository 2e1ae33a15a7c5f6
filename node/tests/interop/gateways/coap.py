"""The CoAP gateway with libcoap and aiocoap."""

import asyncio
import json
import socket

import manual
from aiocoap import DELETE, EMPTY, FETCH, GET, POST, PUT, RST, Context, Message
from bench import PATIENCE, Bench, run, until, xmpp
from coap_clients import PORT, Udp, libcoap, login, single
from curl import PORT as HTTP_PORT
from curl import Api

LONG = "".join(f"{number:04}," for number in range(1000))


def check_the_manual(bench: Bench) -> None:
    assert manual.follow(bench, "coap.md").count("21.5") == 2


def check_libcoap_over_every_transport(bench: Bench) -> None:
    single(bench, f"gateway.http.listen={bench.host}:{HTTP_PORT}")
    api = Api(bench)
    token = api(201, "POST", "/v1/tokens").json()
    psk = ["-u", token["psk_identity"], "-k", token["psk_key"]]
    transports = [("coap", login(), []), ("coap+tcp", login(), []), ("coaps", "", psk), ("coaps+tcp", login(), ["-n"])]
    for scheme, query, flags in transports:
        url = f"{scheme}://{bench.host}/ps/long?{query}".rstrip("?")
        assert libcoap(*flags, "-m", "put", "-b", "256", "-e", scheme + LONG, url) == "", scheme
        assert libcoap(*flags, url) == scheme + LONG, scheme
        assert api(200, "GET", "/v1/topics/long").body.decode() == scheme + LONG

    Udp(bench, f"token={token['token']}")("2.04", PUT, "ps/t", b"secret")
    url = f"coaps://{bench.host}/ps/t"
    assert libcoap(*psk, url, library="openssl") == "secret"
    assert "secret" not in libcoap("-B1", *psk[:3], "a wrong key", url)

    # A device that loses power comes back from the same port, while its old DTLS session still exists.
    source, output = ["-a", bench.host, "-p", "5690"], bench.directory / "observed"
    observer = bench.spawn(["coap-client-gnutls", *psk, *source, "-s", str(PATIENCE), "-o", str(output), url])
    until(lambda: output.exists() and output.read_text() == "secret")
    api(200, "PUT", "/v1/topics/t", b"news")
    until(lambda: output.read_text() == "secretnews")
    observer.kill()
    observer.wait()
    assert libcoap(*psk, *source, url) == "news"

    api(204, "DELETE", f"/v1/tokens/{token['id']}")
    assert libcoap(*psk, url).startswith("4.01")


def check_aiocoap_observes_and_talks_to_slixmpp(bench: Bench) -> None:
    node = single(bench)

    async def talk() -> None:
        coap, romeo = await Context.create_client_context(), await xmpp(node, "romeo", "xep_0060")
        for number, scheme in enumerate(["coap", "coap+tcp"]):
            uri = f"{scheme}://{bench.host}/ps/plant/{number}?{login()}"
            observing = coap.request(Message(code=GET, uri=uri, observe=0))
            notifications = aiter(observing.observation)
            assert (await observing.response).payload == b""
            for payload, content_format in [(bytes(range(256)) * 20, 60), (b"\0", 65000), (b"21.5", 0)]:
                await coap.request(Message(code=PUT, uri=uri, payload=payload, content_format=content_format)).response
                notification = await anext(notifications)
                assert (notification.payload, notification.opt.content_format) == (payload, content_format)
        items = await romeo["xep_0060"].get_items("pubsub.localhost", "plant/0", max_items=1)
        assert [item["payload"].text for item in items["pubsub"]["items"]] == ["21.5"]

        inbox = coap.request(Message(code=GET, uri=f"coap://{bench.host}/msg?{login()}", observe=0))
        messages = aiter(inbox.observation)
        await inbox.response
        romeo.send_message("juliet@localhost", "open", mtype="chat")
        message = await anext(messages)
        assert message.payload == b"open"
        reply = asyncio.get_running_loop().create_future()
        romeo.add_event_handler("message", reply.set_result)
        uri = f"coap://{bench.host}/{'/'.join(message.opt.location_path)}?{login()}"
        await coap.request(Message(code=POST, uri=uri, payload=b"opened")).response
        assert (await reply)["body"] == "opened"
        await romeo.leave()
        await coap.shutdown()

    asyncio.run(asyncio.wait_for(talk(), PATIENCE))


def check_discovery_caching_and_duplicates(bench: Bench) -> None:
    single(bench, f"gateway.http.listen={bench.host}:{HTTP_PORT}")
    coap = Udp(bench)
    coap.socket.send(coap.send(POST, "ps/a/b c", b"once", no_response=2))
    tag = coap("2.05", GET, "ps/a/b c").opt.etag
    assert json.dumps(Api(bench)(200, "GET", "/v1/history/a/b%20c").json()).count("once") == 1
    coap("2.03", GET, "ps/a/b c", etag=tag)

    coap("2.04", PUT, "3303/0/5700", LONG[:32].encode())
    coap("2.05", GET, "ps/lwm2m/juliet/3303/0/5700", block2=(0, False, 0))
    coap("2.04", PUT, "3303/0/5700", b"changed between two blocks")
    assert coap("2.05", GET, "ps/lwm2m/juliet/3303/0/5700", block2=(1, False, 0)).payload.decode() == LONG[16:32]

    links = Udp(bench, login() + "&href=/ps/a/*")("2.05", GET, ".well-known/core").payload
    assert links == b'</ps/a/b%20c>;rt="core.ps.data";obs', links
    assert b"/ps/" not in Udp(bench, "")("2.05", GET, ".well-known/core").payload


def check_how_observations_end(bench: Bench) -> None:
    node = single(bench, "gateway.coap.observations_max=1")
    owner, observer = Udp(bench), Udp(bench, login("romeo"))

    def observes(token: bytes) -> bool:
        return observer("2.05", GET, "ps/t", token=token, observe=0).opt.observe is not None

    owner("2.04", PUT, "ps/t", b"1")
    assert observes(b"a") and observes(b"a") and not observes(b"b")
    observer("2.05", GET, "ps/t", token=b"a", observe=1)
    assert observes(b"b")
    owner("2.04", PUT, "ps/t", b"2")
    assert observer.receive(RST).token == b"b"
    until(lambda: observes(b"c"))
    observer("4.03", DELETE, "ps/t")
    owner("2.02", DELETE, "ps/t")
    assert observer.receive().code.dotted == "4.04"
    until(lambda: observes(b"d"))
    node.command("user", "passwd", "romeo@localhost", "--password", "another one")
    assert observer.receive().code.dotted == "4.01"


def check_an_idle_observer_is_pinged(bench: Bench) -> None:
    single(bench, "gateway.coap.idle_timeout=200ms")
    observer = Udp(bench)
    observer("2.05", GET, "ps/t", observe=0)
    assert [observer.receive(RST).code for _ in range(2)] == [EMPTY] * 2


def check_a_full_listener_keeps_observers_and_admits_new_clients(bench: Bench) -> None:
    single(bench, "limits.gateway.connections_max=4")
    observer = Udp(bench)
    observer("2.05", GET, "ps/t", observe=0)
    for number in range(10):
        Udp(bench)("2.04", PUT, "ps/t", b"%d" % number)
    assert b"".join(observer.receive().payload for _ in range(10)) == b"0123456789"


def check_bad_input(bench: Bench) -> None:
    single(bench, "limits.gateway.payload_bytes_max=1KiB")
    coap, block = Udp(bench), bytes(16)
    coap("4.08", PUT, "ps/t", block, block1=(1, True, 0))
    coap("2.31", PUT, "ps/t", block, block1=(0, True, 0))
    coap("4.08", PUT, "ps/t", block, block1=(2, False, 0))
    coap("4.00", PUT, "ps/t", b"short", block1=(0, True, 0))
    coap("4.00", PUT, "ps/t", block, block1=(0, True, 7))
    assert coap("4.13", PUT, "ps/t", block, block1=(0, True, 0), size1=1 << 30).opt.size1 == 1024
    coap("2.31", PUT, "ps/t", bytes(1024), block1=(0, True, 6))
    coap("4.13", PUT, "ps/t", bytes(1024), block1=(1, True, 6))
    coap("4.04", GET, "ps/t")
    for path in ["ps/a/+", "ps/#", "ps/a\0", "msg/@"]:
        coap("4.00", POST, path)
    coap("2.04", PUT, "ps/t", b"1", content_format=0)
    coap("4.06", GET, "ps/t", accept=50)
    coap("4.02", GET, "ps/t", block2=(0xFFFFF, False, 6))
    coap("4.02", PUT, "ps/t", if_none_match=True)
    coap("4.05", FETCH, "ps/t")
    coap("5.05", GET, "ps/t", proxy_scheme="coap")
    for datagram in ["40001234", "49011234", "40011234f0", "40011234ff", "40011234bd", "40e11234"]:
        coap.socket.send(bytes.fromhex(datagram))
        assert coap.receive().mtype == RST, datagram

    # No CSM, 4 GiB announced, a malformed option.
    for stream in ["0001", "00e1f0ffffffff", "00e11001f0"]:
        with socket.create_connection((bench.host, PORT), PATIENCE) as connection:
            connection.sendall(bytes.fromhex(stream))
            assert b"\xe5\xff" in connection.makefile("rb").read(), stream
    assert coap("2.05", GET, "ps/t").payload == b"1"
    for coap.query in [[], ["user=juliet", "password=wrong"], ["token=wrong"]]:
        coap("4.01", GET, "ps/t")


run(globals())
