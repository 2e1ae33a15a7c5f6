"""What the scripts here share: namespaces, the broker's settings, and XMPP, MQTT and HTTP clients."""

import base64
import hashlib
import json
import os
import re
import socket
import ssl
import struct
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from io import BytesIO
from pathlib import Path
from typing import Any, BinaryIO, Self
from urllib.error import HTTPError
from urllib.request import ProxyHandler, Request, build_opener
from xml.etree.ElementTree import Element, XMLPullParser, tostring

HERE = Path(__file__).parent
sys.path.append(str(HERE.parent / "interop/web"))

from nodes import PASSWORD, PATIENCE, Bench, Node, run, until  # noqa: E402
from streams import Tcp  # noqa: E402

__all__ = ["PASSWORD", "PATIENCE", "Bench", "Node", "run", "until"]

ROOT = HERE.parents[2]
LAST_RELEASE = (ROOT / "tools/released.txt").read_text().strip()
HOST = "127.0.0.1"
MQTT_PORT, API_PORT, COMPONENT_PORT, WEBHOOK_PORT, SINK_PORT = 1883, 8080, 5347, 8090, 8091
# `heronry config show` leaves them out.
SECRETS = ["gateway.secret=a-secret-of-the-tests-only", "component.secrets=bots.localhost=wherefore"]
PUBSUB, THINGS, ROOM = "pubsub.localhost", "things.localhost", "hall@conference.localhost"
PROTOCOL = "http://jabber.org/protocol"
# The domains with a policy; localhost has none.
PLANT, FLEET = "plant.example", "fleet.example"

Metrics = dict[str, set[str]]
# What the clients were told during the recording, such as tokens.
Notes = dict[str, str]


def isolate() -> None:
    """Runs this program again in namespaces with loopback only: stored addresses stay valid, and ports are free."""
    if os.getpid() != 1:
        as_root = [] if os.geteuid() == 0 else ["--map-root-user"]
        namespaces = ["--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
        os.execvp("unshare", ["unshare", *as_root, *namespaces, *sys.orig_argv, "--host", HOST])
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    subprocess.run(["mount", "--bind", HERE / "resolv.conf", "/etc/resolv.conf"], check=True)


def silence_dns(bench: Bench) -> None:
    """A name server that never answers, so that stanzas for other servers wait."""
    bench.enter_context(socket.socket(type=socket.SOCK_DGRAM)).bind((HOST, 53))


def file_of(commit: str, path: str) -> str:
    return subprocess.check_output(["git", "show", f"{commit}:{path}"], cwd=HERE, text=True)


def released_page(name: str) -> str:
    """A generated page of the last release's manual."""
    return file_of(LAST_RELEASE, f"docs/reference/{name}.md")


@contextmanager
def backing_up(bench: Bench) -> Iterator[str]:
    """Brokers that start meanwhile write a continuous backup to this directory. It is encrypted, and the bench keeps the key."""
    key = bench.directory / "backup.key"
    key.touch(0o600)
    key.write_text("0123456789abcdef" * 4)
    bench.environment |= {"HERONRY_BACKUP__KEY_FILE": str(key), "HERONRY_BACKUP__TO": str(bench.directory / "backup")}
    yield bench.environment["HERONRY_BACKUP__TO"]
    del bench.environment["HERONRY_BACKUP__TO"]


def reached(node: Node) -> str:
    """The time of a mark that was begun after now."""
    seen: set[str] = {""}
    while len(seen) < 4:
        until(lambda: reach(node) not in seen)
        seen.add(reach(node))
    return max(seen)


def reach(node: Node) -> str:
    return json.loads(node.attempt("status", "--json").stdout).get("backup", {}).get("reaches") or ""


def program(bench: Bench, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Runs the program without any setting."""
    words = [bench.options.heronry, *arguments]
    return subprocess.run(words, env=bench.environment, capture_output=True, text=True, timeout=PATIENCE, check=False)


def form(fields: dict[str, Any]) -> str:
    """A submitted data form; a list is several values."""
    values = {var: value if isinstance(value, list) else [value] for var, value in fields.items()}
    texts = {var: "".join(f"<value>{value}</value>" for value in each) for var, each in values.items()}
    inner = "".join(f"<field var='{var}'>{text}</field>" for var, text in texts.items())
    return f"<x xmlns='jabber:x:data' type='submit'>{inner}</x>"


def pubsub(payload: str) -> str:
    return f"<pubsub xmlns='{PROTOCOL}/pubsub'>{payload}</pubsub>"


def command(node: str, fields: dict[str, Any] | None) -> str:
    return f"<command xmlns='{PROTOCOL}/commands' node='{node}'>{form(fields) if fields else ''}</command>"


def text_of(element: Element) -> str:
    """XML without prefixes and namespaces, and with single quotes, to be searched."""
    text = re.sub(r' xmlns:\w+="[^"]*"|(?<=[</])ns\d+:', "", tostring(element, encoding="unicode"))
    return text.replace('"', "'")


class Xmpp(Tcp):
    """A stream that keeps what has come until a check asks for it."""

    jid: str

    def __init__(self, node: Node, domain: str = "localhost") -> None:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        # The broker's clock is not this program's.
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        plain = socket.create_connection(node.address("edge.c2s_tls"), PATIENCE)
        self.socket = node.bench.enter_context(tls.wrap_socket(plain))
        self.heard: list[str] = []
        self.asked, self.domain = 0, domain

    def open(self) -> None:
        self.parser: XMLPullParser[Element] = XMLPullParser(["start", "end"])
        self.depth = 0
        namespaces = "xmlns='jabber:client' xmlns:stream='http://etherx.jabber.org/streams'"
        self.send(f"<stream:stream {namespaces} to='{self.domain}' version='1.0'>")

    def available(self, user: str, payload: str = "") -> Self:
        self.log_in(user).send(f"<presence>{payload}</presence>")
        return self.settled()

    def settled(self) -> Self:
        """Returns when the account has done all that was sent before."""
        self.get("", "<ping xmlns='urn:xmpp:ping'/>")
        return self

    def hear(self, *parts: str) -> str:
        """The first element that has all these parts, which may have come before."""
        while not (found := [text for text in self.heard if all(part in text for part in parts)]):
            try:
                self.heard.append(text_of(self.receive()))
            except TimeoutError as error:
                raise AssertionError(f"{parts} is not among {[text[:600] for text in self.heard]}") from error
        self.heard.remove(found[0])
        return found[0]

    def request(self, kind: str, to: str, payload: str, sender: str = "") -> str:
        self.asked += 1
        addresses = "".join(f" {name}='{jid}'" for name, jid in (("to", to), ("from", sender)) if jid)
        return f"<iq type='{kind}' id='q{self.asked}'{addresses}>{payload}</iq>"

    def ask(self, kind: str, to: str, payload: str, sender: str = "") -> str:
        """The answer to a request, also if it is an error."""
        self.send(self.request(kind, to, payload, sender))
        return self.hear("<iq ", f"id='q{self.asked}'")

    def get(self, to: str, payload: str) -> str:
        return has(self.ask("get", to, payload), "type='result'")

    def set(self, to: str, payload: str, sender: str = "") -> str:
        answer = self.ask("set", to, payload, sender)
        assert "<error" not in answer, (payload, answer)
        return answer

    def set_all(self, to: str, payloads: list[str]) -> None:
        """Many requests, a hundred at a time."""
        for at in range(0, len(payloads), 100):
            self.send("".join(self.request("set", to, payload) for payload in payloads[at : at + 100]))
            for _ in payloads[at : at + 100]:
                self.hear("<iq ", "type='result'")

    def pubsub(self, payload: str, to: str = PUBSUB, sender: str = "") -> str:
        return self.set(to, pubsub(payload), sender)

    def create(self, node: str, fields: dict[str, Any] | None = None, to: str = PUBSUB) -> None:
        self.pubsub(f"<create node='{node}'/><configure>{form(fields or {})}</configure>", to)

    def subscribe(self, node: str, fields: dict[str, Any] | None = None, to: str = PUBSUB) -> str:
        return self.pubsub(
            f"<subscribe node='{node}' jid='{self.jid.split('/')[0]}'/><options>{form(fields or {})}</options>", to
        )

    def publish(self, node: str, value: object, to: str = PUBSUB) -> None:
        self.pubsub(f"<publish node='{node}'><item><v xmlns='urn:example' celsius='{value}'/></item></publish>", to)

    def command(self, to: str, node: str, fields: dict[str, Any] | None = None) -> str:
        return self.set(to, command(node, fields))

    def chat(self, to: str, text: str, kind: str = "chat") -> None:
        self.send(f"<message to='{to}' type='{kind}'><body>{text}</body></message>")
        self.settled()

    def enter(self, nick: str, room: str = ROOM) -> str:
        """The own presence in a room."""
        self.send(f"<presence to='{room}/{nick}'><x xmlns='{PROTOCOL}/muc'/></presence>")
        return self.hear("<presence ", f"from='{room}/{nick}'")

    def enter_at_once(self, mechanism: str, response: bytes, extension: str) -> str:
        """The answer to a login by XEP-0388."""
        self.features()
        inner = f"<initial-response>{base64.b64encode(response).decode()}</initial-response>"
        inner += f"<user-agent id='d4565fa7-4d72-4749-b3d3-740edbf87770'/>{extension}"
        self.send(f"<authenticate xmlns='urn:xmpp:sasl:2' mechanism='{mechanism}'>{inner}</authenticate>")
        return text_of(self.receive())

    def leave(self) -> None:
        self.send("</stream:stream>")
        while self.socket.recv(65536):
            pass


class Component(Xmpp):
    """The component bots.localhost (XEP-0114)."""

    def __init__(self, bench: Bench) -> None:
        self.socket = bench.enter_context(socket.create_connection((HOST, COMPONENT_PORT), PATIENCE))
        self.heard, self.asked = [], 0
        namespaces = "xmlns='jabber:component:accept' xmlns:stream='http://etherx.jabber.org/streams'"
        self.send(f"<stream:stream {namespaces} to='bots.localhost'>")
        header = self.socket.recv(65536)
        self.parser, self.depth = XMLPullParser(["start", "end"]), 0
        self.parser.feed(header)
        proof = hashlib.sha1((attribute(header.decode().replace('"', "'"), "id") + PASSWORD).encode()).hexdigest()
        self.send(f"<handshake>{proof}</handshake>")
        self.hear("<handshake")


def string(text: str | bytes) -> bytes:
    data = text.encode() if isinstance(text, str) else text
    return struct.pack(">H", len(data)) + data


def sized(data: bytes) -> bytes:
    """After its length as a Variable Byte Integer (MQTT 5 §1.5.5)."""
    length, left = b"", len(data)
    while left > 127:
        length, left = length + bytes([left & 127 | 128]), left >> 7
    return length + bytes([left]) + data


def read_sized(source: BinaryIO) -> bytes:
    length, shift = 0, 0
    while (byte := source.read(1)[0]) > 127:
        length, shift = length | (byte & 127) << shift, shift + 7
    return source.read(length | byte << shift)


class Mqtt:
    """An MQTT 5 client whose session lasts 30 days. It acknowledges only what it is told to, unlike libraries."""

    PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP = 0x30, 0x40, 0x50, 0x62, 0x70

    def __init__(
        self, bench: Bench, client: str, user: str = "juliet", will: str = "", delay: int = 0, packet_bytes_max: int = 0
    ) -> None:
        """`will` is the topic of a retained will, which waits `delay` seconds."""
        self.socket = bench.enter_context(socket.create_connection((HOST, MQTT_PORT), PATIENCE))
        self.input = self.socket.makefile("rb")
        # What has come before a SUBACK (MQTT 5 §3.8.4).
        self.early: list[tuple[int, bytes]] = []
        last = sized(struct.pack(">BI", 0x18, delay)) + string(will) + string("gone") if will else b""
        largest = struct.pack(">BI", 0x27, packet_bytes_max) if packet_bytes_max else b""
        properties = sized(struct.pack(">BI", 0x11, 30 * 86400) + largest)
        head = string("MQTT") + bytes([5, 0xEC if will else 0xC0, 0, 0]) + properties
        self.send(0x10, head + string(client) + last + string(user) + string(PASSWORD))
        answer = self.expect(0x20)
        assert answer[1] == 0, answer
        self.session_present = answer[0] == 1

    def send(self, first: int, body: bytes = b"") -> None:
        self.socket.sendall(bytes([first]) + sized(body))

    def packet(self) -> tuple[int, bytes]:
        return self.input.read(1)[0], read_sized(self.input)

    def expect(self, kind: int) -> bytes:
        """The rest of the next packet, which must be of this kind."""
        first, body = self.early.pop(0) if self.early else self.packet()
        assert first >> 4 == kind >> 4, (hex(first), body[:200])
        return body

    def subscribe(self, topic: str, qos: int = 1) -> Self:
        self.send(0x82, b"\0\1\0" + string(topic) + bytes([qos]))
        while (packet := self.packet())[0] != 0x90:
            self.early.append(packet)
        assert packet[1][-1] == qos, (topic, packet)
        return self

    def offer(
        self, topic: str, payload: str, qos: int = 1, retain: bool = False, properties: bytes = b"", identifier: int = 7
    ) -> None:
        rest = identifier.to_bytes(2) + sized(properties) + payload.encode()
        self.send(self.PUBLISH | qos << 1 | retain, string(topic) + rest)

    def publish(self, topic: str, payload: str, qos: int = 1, **options: Any) -> None:
        """Returns with PUBACK or PUBREC."""
        self.offer(topic, payload, qos, **options)
        assert self.expect(self.PUBACK if qos == 1 else self.PUBREC)[2:3] < b"\x80"

    def message(self) -> tuple[str, str]:
        """Topic and payload of the next message, which has QoS 1 or 2; `identifier` and `properties` have the rest."""
        body = BytesIO(self.expect(self.PUBLISH))
        topic = body.read(int.from_bytes(body.read(2)))
        self.identifier, self.properties = body.read(2), read_sized(body)
        return topic.decode(), body.read().decode()

    def leave(self, with_will: bool = False) -> None:
        self.send(0xE0, b"\4" if with_will else b"")
        self.input.read()


def api(method: str, path: str, body: Any = None, token: str = "", account: str = "juliet") -> Any:
    """A request to the HTTP gateway, by an account or with a token."""
    basic = base64.b64encode(f"{account}:{PASSWORD}".encode()).decode()
    return fetch(method, f"http://{HOST}:{API_PORT}/v1{path}", body, f"Bearer {token}" if token else f"Basic {basic}")


def admin(node: Node, method: str, path: str, body: Any = None, token: str | None = None) -> Any:
    """A request to the admin API, by default with the token of the data directory."""
    token = (node.data / "admin.token").read_text().strip() if token is None else token
    url = f"http://{HOST}:{node.address('admin.listen')[1]}/api/v1{path}"
    return fetch(method, url, body, token and f"Bearer {token}")


def fetch(method: str, url: str, body: Any = None, authorization: str = "") -> Any:
    headers = {"Content-Type": "application/json"} | ({"Authorization": authorization} if authorization else {})
    request = Request(url, None if body is None else json.dumps(body).encode(), headers, method=method)
    try:
        with build_opener(ProxyHandler({})).open(request, timeout=PATIENCE) as answer:
            return json.loads(answer.read() or "null")
    except HTTPError as error:
        raise AssertionError(method, url, error.read()) from error


def has(text: str, *parts: str) -> str:
    """Asserts that a text has all these parts, and returns it."""
    assert all(part in text for part in parts), (parts, text)
    return text


def attribute(text: str, name: str) -> str:
    """The first of that name."""
    return str(re.findall(f" {name}='(.*?)'", text)[0])


def metrics(node: Node) -> Metrics:
    """Each metric that is served, with its type and every `label=value` of its series."""
    found, current = defaultdict(set), ""
    for line in node.http("admin.listen", "GET", "/metrics").body.decode().splitlines():
        if line.startswith("# TYPE "):
            current, kind = line.split()[2:]
            found[current].add(kind)
        elif not line.startswith("#"):
            found[current] |= {f"{label}={value}" for label, value in re.findall(r'(\w+)="(.*?)"', line)}
    return found


def declared(page: str) -> Metrics:
    """Each metric of docs/reference/metrics.md, which a test compares with the program, with its type and its labels' names."""
    rows = re.findall(r"^\| `(\w+)` \| (counter|gauge|histogram) \| (.*)", page, re.MULTILINE)
    return defaultdict(set, {name: {kind, *re.findall(r"; `(\w+)`:", means)} for name, kind, means in rows})
