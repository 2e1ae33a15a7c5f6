"""HTTP File Upload (XEP-0363) on a single node."""

import asyncio
import io
import os
import time
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit
from xml.etree.ElementTree import Element, canonicalize, fromstring, tostring

from nodes import PASSWORD, PATIENCE, Bench, Headers, Node, Response, port, run, until
from slixmpp import ClientXMPP
from streams import Bosh, Stream, Tcp, WebSocket, name

PURPOSE = "xmlns='urn:xmpp:http:upload:purpose:0'"


def request(stream: Stream, attributes: str, purpose: str = "") -> Element:
    """The slot or the error."""
    payload = f"<request xmlns='urn:xmpp:http:upload:0' {attributes}>{purpose}</request>"
    stream.send(f"<iq xmlns='jabber:client' type='get' id='u' to='upload.localhost'>{payload}</iq>")
    return stream.expect("iq")[-1]


def slot(stream: Stream, size: int, attributes: str = "filename='a.bin'", purpose: str = "") -> list[str]:
    """The URLs for PUT and GET."""
    granted = request(stream, f"size='{size}' {attributes}", purpose)
    assert name(granted) == "slot", tostring(granted)
    return [url.get("url") for url in granted]


def put(node: Node, url: str, body: Any, headers: Headers | None = None) -> int:
    return node.http("upload.listen", "PUT", url, body, headers).status


def get(node: Node, url: str, headers: Headers | None = None) -> Response:
    return node.http("upload.listen", "GET", url, headers=headers)


def upload(node: Node, stream: Stream, content: bytes, *details: str) -> str:
    put_url, get_url = slot(stream, len(content), *details)
    assert put(node, put_url, content) == 201
    return get_url


def stored(node: Node) -> list[Path]:
    return list(node.data.glob("uploads/*/*"))


def check_slixmpp_finds_the_service_and_uploads(bench: Bench) -> None:
    node = bench.single(f"upload.url=http://{bench.host}:{port(0, 'upload.listen')}")
    content = os.urandom(1 << 20)

    async def share() -> str:
        client = ClientXMPP("juliet@localhost", PASSWORD)
        client.ca_certs, client.enable_direct_tls = node.certificate, False
        client.register_plugin("xep_0363")
        client.connect(*node.address("edge.c2s"))
        await client.wait_until("session_start", PATIENCE)
        url = await client.plugin["xep_0363"].upload_file(Path("très cool.jpg"), input_file=io.BytesIO(content))
        await client.disconnect()
        return url

    url = asyncio.run(share())
    assert url.endswith("/tr%C3%A8s%20cool.jpg")
    assert bench.spawn(["curl", "-sSf", "-o", str(bench.directory / "copy"), url]).wait() == 0
    assert (bench.directory / "copy").read_bytes() == content


def check_bad_requests_get_their_error_and_use_no_quota(bench: Bench) -> None:
    node = bench.single("limits.upload.file_bytes_max=1KiB", "limits.upload.quota_files=1")
    stream = Tcp(node).log_in()
    malformed = [f"filename='a' size='{size}'" for size in ("0", "-1", "1.5", "")] + ["filename='a'", "size='1'"]
    malformed += [f"filename='{file}' size='1'" for file in ("", "..", "../a", "/a", "a\\b", "a&#10;b", "a" * 256)]
    malformed += [f"filename='a' size='1' content-type='{kind}'" for kind in ("jpeg", "a/b;&#13;&#10;Set-Cookie: c")]
    for attributes in malformed:
        assert name(request(stream, attributes)[0]) == "bad-request", attributes
    for size in (1025, 10**30):
        error = request(stream, f"filename='a' size='{size}'")
        assert (name(error[0]), error.findtext(".//{*}max-file-size")) == ("not-acceptable", "1024")
    valid = "filename='a' size='1'"
    assert name(request(stream, valid, f"<ephemeral {PURPOSE} expire-before='soon'/>")[0]) == "bad-request"
    assert name(request(stream, valid, f"<permanent {PURPOSE}/>")[0]) == "feature-not-implemented"
    assert name(request(Tcp(node).log_in(None), valid)[0]) == "forbidden"
    slot(stream, 1024)
    error = request(stream, valid)
    assert (error.get("type"), name(error[0]), name(error[-1])) == ("wait", "resource-constraint", "retry")
    assert not stored(node)


def check_a_slot_takes_its_own_file_once(bench: Bench) -> None:
    node = bench.single()
    stream = Tcp(node).log_in()
    put_url, get_url = slot(stream, 4, "filename='a.txt' content-type='text/plain'")
    other_file = f"{slot(stream, 4, 'filename=' + repr('a.txt'))[1]}?{urlsplit(put_url).query}"
    other_signature = put_url[:-20] + "A" * 10 + put_url[-10:]
    for url in (get_url, other_file, other_signature, put_url.replace("a.txt", "a.html")):
        assert put(node, url, b"four") == 403
    for body, status in [(b"two", 400), (bytes(4 << 20), 413), (iter([b"two"]), 400), (iter([b"four", b"+"]), 413)]:
        assert put(node, put_url, body) == status
    assert put(node, put_url, b"four", {"Content-Type": "text/html"}) == 415
    assert (get(node, get_url).status, stored(node)) == (404, [])
    assert [put(node, put_url, body) for body in (b"four", b"more")] == [201, 409]
    for url in (get_url + ".exe", "/../admin.token", get_url.replace("a.txt", "..%2F..%2Fadmin.token")):
        assert get(node, url).status == 404
    node.kill()
    assert get(node.start().ready(), get_url).body == b"four"


def check_broken_and_competing_uploads(bench: Bench) -> None:
    node, half = bench.single("limits.upload.transfers_per_account_max=2"), bytes(1 << 20)
    put_url, get_url = slot(Tcp(node).log_in(), 2 * len(half))
    broken, slow = (node.connect("upload.listen") for _ in range(2))
    for connection in (broken, slow):
        connection.request("PUT", put_url, half, {"Content-Length": str(2 * len(half))})
    until(lambda: len(stored(node)) == 2)
    content = os.urandom(2 * len(half))
    assert (put(node, put_url, content), get(node, get_url).status) == (429, 404)
    broken.close()
    until(lambda: put(node, put_url, content) == 201)
    slow.send(half)
    assert slow.getresponse().status == 409
    assert (get(node, get_url).body, len(stored(node))) == (content, 2)


def check_ranges(bench: Bench) -> None:
    node = bench.single()
    url = upload(node, Tcp(node).log_in(), b"0123456789")
    for asked, body, answered in [
        ("2-4", b"234", "2-4"),
        ("8-", b"89", "8-9"),
        ("-1", b"9", "9-9"),
        ("9-99", b"9", "9-9"),
    ]:
        response = get(node, url, {"Range": f"bytes={asked}"})
        assert (response.status, response.body, response.headers["Content-Range"]) == (
            206,
            body,
            f"bytes {answered}/10",
        )
    for asked, status in [("10-", 416), ("-0", 416), ("5-2", 200), ("0-1,3-4", 200), ("x", 200)]:
        assert get(node, url, {"Range": f"bytes={asked}"}).status == status
    head = node.http("upload.listen", "HEAD", url).headers
    assert head["Content-Length"] == "10"
    assert get(node, url, {"If-None-Match": head["ETag"]}).status == 304
    assert [get(node, url, {"Range": "bytes=1-", "If-Range": tag}).status for tag in (head["ETag"], '"0"')] == [
        206,
        200,
    ]


def check_active_content_is_never_served_as_such(bench: Bench) -> None:
    node = bench.single()
    stream = Tcp(node).log_in()
    for announced, served, disposition in [
        ("image/png", "image/png", "inline"),
        ("image/png;,text/html", "image/png;", "inline"),
        ("text/html", "text/html", "attachment"),
        ("image/svg+xml", "image/svg+xml", "attachment"),
        ("text/JavaScript", "application/octet-stream", "attachment"),
    ]:
        headers = get(node, upload(node, stream, b"<b>", f"filename='a\";?#%' content-type='{announced}'")).headers
        assert (headers["Content-Type"], headers["X-Content-Type-Options"]) == (served, "nosniff")
        assert headers["Content-Disposition"] == f"{disposition}; filename*=UTF-8''a%22%3B%3F%23%25"
        assert headers["Content-Security-Policy"] == "default-src 'none'; frame-ancestors 'none'; sandbox"


def check_files_and_slots_expire(bench: Bench) -> None:
    node = bench.single("limits.upload.slot_lifetime=4s")
    stream = Tcp(node).log_in()
    unused, kept = slot(stream, 1)[0], upload(node, stream, b"kept")
    soon = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 4))
    url = upload(node, stream, b"gone", "filename='a'", f"<ephemeral {PURPOSE} expire-before='{soon}'/>")
    until(lambda: get(node, url).status == 404)
    assert put(node, unused, b"1") == 403
    # A node sweeps when it starts.
    node.kill()
    node.start().ready()
    until(lambda: len(stored(node)) == 2)
    assert get(node, kept).body == b"kept"


def check_files_and_slots_go_with_their_account(bench: Bench) -> None:
    node = bench.single()
    stream = Tcp(node).log_in()
    unused, url = slot(stream, 1)[0], upload(node, stream, b"1")
    for command, status in [(["disable"], 404), (["enable"], 200), (["delete"], 404), (["add", "--password=new"], 404)]:
        node.command("user", *command, "juliet@localhost")
        assert get(node, url).status == status, command
    assert put(node, unused, b"1") == 403


def check_a_restored_broker_has_files_and_quotas(bench: Bench) -> None:
    settings = [f"upload.store={bench.directory}/files", "limits.upload.quota_files=1"]
    node, restored = bench.single(*settings), Node(bench, 1, *settings).start().ready()
    url = upload(node, Tcp(node).log_in(), b"kept")
    node.command("backup", f"{bench.directory}/backup")
    restored.command("restore", f"{bench.directory}/backup")
    assert get(restored, url).body == b"kept"
    assert name(request(Tcp(restored).log_in(), "filename='a' size='1'")[0]) == "resource-constraint"


def check_uploads_leave_the_disk_its_reserve(bench: Bench) -> None:
    node = bench.single("limits.upload.disk_free_min=1000TiB")
    assert put(node, slot(Tcp(node).log_in(), 1)[0], b"1") == 507


def check_file_sharing_payloads_pass(bench: Bench) -> None:
    """XEP-0446, XEP-0447."""
    node = bench.single()
    juliet, romeo = WebSocket(node).log_in(), Bosh(node).log_in("romeo")
    sharing = f"""<file-sharing xmlns='urn:xmpp:sfs:0' disposition='inline'>
      <file xmlns='urn:xmpp:file:metadata:0'><name>a.bin</name><size>1</size></file>
      <sources><url-data xmlns='http://jabber.org/protocol/url-data' target='{upload(node, juliet, b"1")}'/></sources>
    </file-sharing>"""
    juliet.send(f"<message xmlns='jabber:client' to='{romeo.jid}'>{sharing}</message>")
    assert canonicalize(tostring(romeo.expect("message")[0])) == canonicalize(tostring(fromstring(sharing)))


if __name__ == "__main__":
    run(globals())
