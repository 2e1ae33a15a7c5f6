"""XML streams written by hand: devices of any server, and servers that say what a test wants."""

import asyncio
import base64
import ssl
from collections import deque
from xml.etree.ElementTree import Element, XMLPullParser, tostring

from network import PATIENCE

SASL = "xmlns='urn:ietf:params:xml:ns:xmpp-sasl'"


class Stream:
    """The initiating side of a stream. It does not verify the other side's certificate."""

    async def connect(self, ip: str, port: int, attributes: str, certificate: str = "") -> Element:
        """Opens the stream with these attributes, and again after STARTTLS; returns the features."""
        self.reader, self.writer = await asyncio.open_connection(ip, port)
        self.header = f"<stream:stream xmlns:stream='http://etherx.jabber.org/streams' version='1.0' {attributes}>"
        if is_a(refusal := await self.restart(), "error"):
            return refusal
        await self.ask("<starttls xmlns='urn:ietf:params:xml:ns:xmpp-tls'/>")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if certificate:
            context.load_cert_chain(f"{certificate}.pem")
        await self.writer.start_tls(context)
        return await self.restart()

    async def restart(self) -> Element:
        """Sends the header and returns the first element of the answer."""
        self.parser, self.path, self.elements = XMLPullParser(["start", "end"]), [], deque()
        return await self.ask(self.header)

    def send(self, xml: str) -> None:
        """Writes without waiting."""
        self.writer.write(xml.encode())

    async def ask(self, xml: str) -> Element:
        """Writes, and returns the next element."""
        self.send(xml)
        return await self.next()

    async def next(self) -> Element:
        """The next top-level element."""
        while not self.elements:
            async with asyncio.timeout(PATIENCE):
                data = await self.reader.read(65536)
            assert data, "the connection is closed"
            self.parser.feed(data)
            for event, element in self.parser.read_events():
                if event == "start":
                    self.path.append(element)
                    continue
                self.path.pop()
                if len(self.path) == 1:
                    self.path[0].clear()
                    self.elements.append(element)
        return self.elements.popleft()


class Device(Stream):
    """A client with an account that it registers itself."""

    async def log_in(self, ip: str, name: str, domain: str) -> "Device":
        """Binds a resource, without presence."""
        await self.connect(ip, 5222, f"xmlns='jabber:client' to='{domain}'")
        account = f"<username>{name}</username><password>wherefore</password>"
        await self.ask(f"<iq type='set' id='new'><query xmlns='jabber:iq:register'>{account}</query></iq>")
        plain = base64.b64encode(f"\0{name}\0wherefore".encode()).decode()
        expect(await self.ask(f"<auth {SASL} mechanism='PLAIN'>{plain}</auth>"), "success")
        await self.restart()
        bind = "<bind xmlns='urn:ietf:params:xml:ns:xmpp-bind'><resource>test</resource></bind>"
        self.jid = (await self.ask(f"<iq type='set' id='bind'>{bind}</iq>")).findtext(".//{*}jid")
        return self

    def chat(self, to: str, body: object) -> None:
        """Sends a message."""
        self.send(f"<message to='{to}' type='chat'><body>{body}</body></message>")

    async def hears(self, body: object) -> None:
        """The next element is a message with this body."""
        message = await self.next()
        assert (message.get("type"), message.findtext("{*}body")) == ("chat", str(body)), (body, tostring(message))

    async def talks_with(self, other: "Device") -> None:
        """Messages go there and back, in order."""
        for sender, recipient in [(self, other), (other, self)]:
            for number in range(20):
                sender.chat(recipient.jid, number)
            for number in range(20):
                await recipient.hears(number)

    async def pings(self, domain: str) -> Element:
        """The answer to a ping."""
        return await self.ask(f"<iq type='get' id='ping' to='{domain}'><ping xmlns='urn:xmpp:ping'/></iq>")


async def pose_as(domain: str, ip: str, certificate: str = "") -> tuple[Stream, Element]:
    """A stream to a.example that says it is from `domain`, and the features that it is offered."""
    stream = Stream()
    attributes = f"xmlns='jabber:server' xmlns:db='jabber:server:dialback' from='{domain}' to='a.example'"
    return stream, await stream.connect(ip, 5269, attributes, certificate)


def is_a(element: Element, name: str) -> bool:
    """Whether the element has this local name."""
    return element.tag.endswith("}" + name)


def expect(element: Element, name: str) -> None:
    """The element has this type, or it or a descendant has this name."""
    assert element.get("type") == name or any(is_a(each, name) for each in element.iter()), (name, tostring(element))
