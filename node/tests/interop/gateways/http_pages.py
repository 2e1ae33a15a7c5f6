"""XEP-0332: slixmpp is a device with a web page, Chromium and curl open it."""

import asyncio
import base64
from collections.abc import Callable
from pathlib import Path
from unittest.mock import patch
from xml.etree.ElementTree import SubElement

from bench import Bench, Client, Node, run, tool, xmpp
from curl import PORT, single
from slixmpp import Iq
from slixmpp.plugins.xep_0332.stanza import HTTPRequest, HTTPResponse
from things import inbox, take

NS = "{urn:xmpp:http}"
PAGE = "<!doctype html><meta charset=utf-8><title>Wärme</title><script src=app.js></script>"


async def device(node: Node) -> Client:
    romeo = await xmpp(node, "romeo", "xep_0332")
    chunks = inbox(romeo, "message", f"{NS}chunk")

    async def echo_chunks(reply: Iq) -> None:
        """Returns a request's chunks, the last one first."""
        received = []
        while not received or received[-1].get("last") != "true":
            received.append((await take(chunks)).xml.find(f"{NS}chunk"))
        SubElement(SubElement(reply["http-resp"].xml, f"{NS}data"), f"{NS}chunkedBase64", streamId=received[0].get("streamId"))
        reply.send()
        for chunk in reversed(received):
            message = romeo.make_message(reply["to"])
            message.append(chunk)
            message.send()

    async def serve(iq: Iq) -> None:
        assert iq.xml[0].tag == NS + HTTPRequest.name
        request, reply = iq["http-req"], iq.reply()
        code, headers, text = {
            "/": (200, {"Content-Type": "text/html", "Set-Cookie": "own=1; Domain=pages.localhost"}, PAGE),
            "/app.js": (200, {"Content-Type": "text/javascript"}, "window.loaded = true"),
            "/echo?a=1": (201, {}, f"{request['method']} {request['data']} {request['headers'].get('cookie')}"),
            "/old": (302, {"Location": "/app.js"}, ""),
            "/broken": (99, {}, ""),
        }.get(request["resource"], (200, {}, ""))
        reply["http-resp"]["code"], reply["http-resp"]["headers"] = code, headers
        if request["resource"] == "/chunks":
            return await echo_chunks(reply)
        if request["resource"] == "/bytes":
            SubElement(SubElement(reply["http-resp"].xml, f"{NS}data"), f"{NS}base64").text = base64.b64encode(b"\xff").decode()
        else:
            reply["http-resp"]["data"] = text
        reply.send()

    romeo.add_event_handler("http_request", serve)
    return romeo


def with_device(node: Node, use: Callable[[], None]) -> None:
    async def both() -> None:
        romeo = await device(node)
        await asyncio.to_thread(use)
        await romeo.leave()

    asyncio.run(both())


def browse(bench: Bench, mode: str, *settings: str) -> None:
    node, api = single(bench, f"gateway.http.origins=http://app.localhost:{PORT + 1}", *settings)
    url, token = api(200, "POST", "/v1/pages/romeo").json()["url"], api(201, "POST", "/v1/tokens").json()["token"]

    def use() -> None:
        driver = Path(__file__).with_suffix(".mjs")
        assert bench.spawn(["node", str(driver), tool("npm.sh"), bench.host, str(PORT), mode, url, token]).wait() == 0

    with_device(node, use)


def check_a_page_in_a_sandbox(bench: Bench) -> None:
    browse(bench, "sandbox")


def check_a_page_at_its_own_host(bench: Bench) -> None:
    browse(bench, "host", f"gateway.http.pages_url=http://*.pages.localhost:{PORT}")


# slixmpp deviates from the XEP in these names.
@patch.object(HTTPRequest, "name", "req")
@patch.object(HTTPResponse, "name", "resp")
def check_encodings_and_the_end_of_a_link(bench: Bench) -> None:
    node, api = single(bench)
    token = api(201, "POST", "/v1/tokens").json()
    url = api.with_token(token)(200, "POST", "/v1/pages/romeo").json()["url"]

    def use() -> None:
        firmware = bytes(range(251)) * 200
        assert api(200, "PUT", f"{url}chunks", firmware).body == firmware
        assert api(200, "GET", f"{url}bytes").body == b"\xff"
        assert "set-cookie" not in api(200, "GET", url).headers
        assert api(302, "GET", f"{url}old").headers["location"] == [f"{url}app.js"]
        api(503, "GET", f"{url}broken")
        api(403, "GET", f"{url[:-2]}/")
        api(204, "DELETE", f"/v1/tokens/{token['id']}")
        api(401, "GET", url)

    with_device(node, use)


if __name__ == "__main__":
    run(globals())
