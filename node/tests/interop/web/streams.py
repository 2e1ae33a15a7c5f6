"""Minimal XMPP clients over TCP, WebSocket and BOSH, which send exactly what a check says."""

import base64
from abc import ABC, abstractmethod
from collections import deque
from http.client import HTTPConnection
from typing import Self
from xml.etree.ElementTree import Element, XMLPullParser, fromstring, tostring

from nodes import PASSWORD, PATIENCE, Headers, Node
from websockets.sync.client import connect

FRAMING = "urn:ietf:params:xml:ns:xmpp-framing"
BOSH = "http://jabber.org/protocol/httpbind"
SASL = "urn:ietf:params:xml:ns:xmpp-sasl"
SM = "urn:xmpp:sm:3"


def name(element: Element) -> str:
    """The local name of an element, which must have a namespace."""
    return element.tag.split("}")[1]


class Stream(ABC):
    """What is the same for all bindings."""

    handled = 0  # stanzas, for XEP-0198

    @abstractmethod
    def open(self) -> None:
        """Opens or restarts the stream."""

    @abstractmethod
    def send(self, xml: str) -> None:
        """Sends one element."""

    @abstractmethod
    def receive(self) -> Element:
        """The next element."""

    def expect(self, wanted: str) -> Element:
        while name(element := self.receive()) == "r":
            if wanted != "error":
                self.send(f"<a xmlns='{SM}' h='{self.handled}'/>")
        assert name(element) == wanted, tostring(element)
        self.handled += element.tag.startswith("{jabber:client}")
        return element

    def features(self) -> Element:
        self.open()
        return self.expect("features")

    def authenticate(self, user: str | None) -> None:
        """With PLAIN; without a user, anonymously."""
        self.features()
        secret = base64.b64encode(f"\0{user}\0{PASSWORD}".encode()).decode() if user else "="
        self.send(f"<auth xmlns='{SASL}' mechanism='{'PLAIN' if user else 'ANONYMOUS'}'>{secret}</auth>")
        self.expect("success")
        self.features()

    def log_in(self, user: str | None = "juliet") -> Self:
        self.authenticate(user)
        self.send("<iq xmlns='jabber:client' type='set' id='b'><bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'/></iq>")
        self.jid = self.expect("iq").findtext(".//{*}jid")
        return self

    def resumable(self) -> Self:
        self.send(f"<enable xmlns='{SM}' resume='true'/>")
        self.session, self.handled = self.expect("enabled").get("id"), 0
        return self

    def resume(self, former: "Stream") -> Self:
        self.jid, self.session, self.handled = former.jid, former.session, former.handled
        self.authenticate(self.jid.split("@")[0])
        self.send(f"<resume xmlns='{SM}' previd='{self.session}' h='{self.handled}'/>")
        self.acknowledged = int(self.expect("resumed").get("h"))
        return self

    def message(self, text: str) -> str:
        """A message to this session."""
        return f"<message xmlns='jabber:client' type='chat' to='{self.jid}'><body>{text}</body></message>"

    def text(self) -> str:
        return self.expect("message").findtext("{jabber:client}body")

    def echoes(self, text: str = "echo") -> bool:
        self.send(self.message(text))
        return self.text() == text

    def error(self) -> str:
        """The condition with which the stream ends."""
        return name(self.expect("error")[0])


class Tcp(Stream):
    def __init__(self, node: Node, preamble: bytes = b"") -> None:
        self.socket = node.connect("edge.c2s_tls", preamble).sock

    def open(self) -> None:
        self.parser, self.depth = XMLPullParser(["start", "end"]), 0
        namespaces = "xmlns='jabber:client' xmlns:stream='http://etherx.jabber.org/streams'"
        self.send(f"<stream:stream {namespaces} to='localhost' version='1.0'>")

    def send(self, xml: str) -> None:
        self.socket.sendall(xml.encode())

    def receive(self) -> Element:
        while True:
            for event, element in self.parser.read_events():
                self.depth += 1 if event == "start" else -1
                if (event, self.depth) == ("end", 1):
                    return element
            data = self.socket.recv(65536)
            assert data, "the socket is closed"
            self.parser.feed(data)


class WebSocket(Stream):
    def __init__(
        self, node: Node, listener: str = "edge.http", headers: Headers | None = None, preamble: bytes = b""
    ) -> None:
        self.socket = node.connect(listener, preamble).sock
        options = {"additional_headers": headers, "open_timeout": PATIENCE, "close_timeout": 1}
        self.websocket = node.bench.enter_context(
            connect("ws://localhost/ws", sock=self.socket, subprotocols=["xmpp"], **options)
        )

    def open(self) -> None:
        self.send(f"<open xmlns='{FRAMING}' to='localhost' version='1.0'/>")
        self.expect("open")

    def send(self, xml: str) -> None:
        self.websocket.send(xml)

    def receive(self) -> Element:
        return fromstring(self.websocket.recv(PATIENCE))


class Bosh(Stream):
    """Keeps up to two connections, as browsers do."""

    def __init__(
        self, node: Node, listener: str = "edge.http", headers: Headers | None = None, preamble: bytes = b""
    ) -> None:
        self.connect, self.headers = lambda: node.connect(listener, preamble), headers or {}
        self.rid, self.sid = 1000, None
        self.requests: deque[HTTPConnection] = deque()
        self.idle: list[HTTPConnection] = []
        self.received: deque[Element] = deque()

    def body(self, rid: int, payload: str = "", attributes: str = "") -> bytes:
        sid = f"sid='{self.sid}'" if self.sid else ""
        return f"<body xmlns='{BOSH}' rid='{rid}' {sid} {attributes}>{payload}</body>".encode()

    def post(self, payload: str = "", attributes: str = "") -> None:
        if len(self.requests) == 2:
            self.response()
        self.rid += 1
        self.requests.append(self.idle.pop() if self.idle else self.connect())
        self.requests[-1].request("POST", "/bosh", self.body(self.rid, payload, attributes), self.headers)

    def response(self) -> Element:
        """The response to the oldest request."""
        connection = self.requests.popleft()
        body = fromstring(connection.getresponse().read())
        self.idle.append(connection)
        self.received.extend(body)
        return body

    def open(self) -> None:
        xmpp = "to='localhost' xmlns:xmpp='urn:xmpp:xbosh'"
        if self.sid:
            self.post(attributes=f"{xmpp} xmpp:restart='true'")
        else:
            self.post(attributes=f"{xmpp} xmpp:version='1.0' ver='1.6' wait='600' hold='2'")
            self.terms = self.response().attrib
            self.sid = self.terms["sid"]

    def send(self, xml: str) -> None:
        self.post(xml)

    def hold(self) -> None:
        """Returns when the server holds a request: it has released the one before."""
        self.post()
        self.post()
        self.response()

    def receive(self) -> Element:
        while not self.received:
            if not self.requests:
                self.post()
            body = self.response()
            assert len(body) or body.get("type") is None, body.attrib
        return self.received.popleft()
