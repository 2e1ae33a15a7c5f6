"""An O-MI client on lxml. With OMI_SCHEMAS, a directory of the published schemas, it validates all that it receives."""

import base64
import functools
import http.client
import os
from contextlib import closing
from pathlib import Path

from bench import PASSWORD, PATIENCE, Bench, Node
from lxml import etree
from websockets.sync.client import connect

PORT = 8090
XS = "http://www.w3.org/2001/XMLSchema"


class Response:
    """A received envelope."""

    def __init__(self, document: bytes | str, status: int = 200) -> None:
        self.status, self.root = status, parse(document)
        self.codes = [int(found.get("returnCode")) for found in self.all("return")]
        self.values = [found.text for found in self.all("value")]
        self.names = [found.get("name") for found in self.all("InfoItem")]
        self.id = self.root.findtext(".//{*}requestID")
        self.piggyback = self.root.find(".//{*}result/{*}omiEnvelope")

    def all(self, name: str) -> list[etree._Element]:
        return self.root.findall(f".//{{*}}{name}")

    def expect(self, *codes: int) -> "Response":
        assert self.codes == list(codes), etree.tostring(self.root)
        return self


class Peer:
    """An account that posts envelopes."""

    def __init__(self, bench: Bench, name: str = "juliet", version: str = "2.0", port: int = PORT) -> None:
        self.bench, self.version, self.port = bench, version, port
        self.authorization = "Basic " + base64.b64encode(f"{name}:{PASSWORD}".encode()).decode()

    def http(self, method: str, path: str, body: bytes | None = None, **headers: str) -> tuple[bytes, int]:
        with closing(http.client.HTTPConnection(self.bench.host, self.port, timeout=PATIENCE)) as connection:
            connection.request(method, path, body, {"authorization": self.authorization, **headers})
            response = connection.getresponse()
            return response.read(), response.status

    def post(self, document: str | bytes, **headers: str) -> Response:
        return Response(*self.http("POST", "/", document.encode() if isinstance(document, str) else document, **headers))

    def envelope(self, content: str, ttl: float = 0, attributes: str = "") -> str:
        content = content.replace("<Objects>", f"<Objects xmlns='http://www.opengroup.org/xsd/odf/{self.version}/'>")
        head = f"xmlns='http://www.opengroup.org/xsd/omi/{self.version}/' version='{self.version}' ttl='{ttl}'"
        return f"<omiEnvelope {head} {attributes}>{content}</omiEnvelope>"

    def send(self, content: str, ttl: float = 0) -> Response:
        return self.post(self.envelope(content, ttl))

    def read(self, path: str, ttl: float = 0, **attributes: object) -> Response:
        return self.send(request("read", odf(path), **attributes), ttl)

    def write(self, path: str, value: object, ttl: float = 0, **attributes: object) -> Response:
        return self.send(request("write", odf(path, f"<value>{value}</value>"), **attributes), ttl)

    def poll(self, id_: str) -> Response:
        return self.send(f"<read><requestID>{id_}</requestID></read>")

    def cancel(self, id_: str) -> Response:
        return self.send(f"<cancel><requestID>{id_}</requestID></cancel>")


class Socket(Peer):
    """An account on a WebSocket, which logs in with its envelopes."""

    def __init__(self, bench: Bench, name: str = "juliet") -> None:
        super().__init__(bench, name)
        self.socket = bench.enter_context(connect(f"ws://{bench.host}:{PORT}/", proxy=None, open_timeout=PATIENCE))

    def send(self, content: str, ttl: float = 0) -> Response:
        self.socket.send(self.envelope(content, ttl, f"authorization='{self.authorization}'"))
        return self.next()

    def next(self) -> Response:
        return Response(self.socket.recv(PATIENCE))


def odf(path: str, content: str = "") -> str:
    """The Object `a/b/` or the InfoItem `a/b/c`, with this content."""
    *objects, item = path.split("/")
    content = f"<InfoItem name='{item}'>{content}</InfoItem>" if item else content
    return "".join(f"<Object><id>{id_}</id>" for id_ in objects) + content + "</Object>" * len(objects)


def request(verb: str, objects: str, node: object = "", **attributes: object) -> str:
    head = " ".join(f"{name}='{value}'" for name, value in attributes.items())
    nodes = f"<nodeList><node>{node}</node></nodeList>" if node else ""
    return f"<{verb} msgformat='odf' {head}>{nodes}<msg><Objects>{objects}</Objects></msg></{verb}>"


def result(path: str = "", value: object = "", more: str = "") -> str:
    msg = f"<msg><Objects>{odf(path, f'<value>{value}</value>')}</Objects></msg>" if path else ""
    return f"<response><result><return returnCode='200'/>{msg}{more}</result></response>"


def settings(bench: Bench, port: int = PORT) -> list[str]:
    own = [f"gateway.omi.listen={bench.host}:{port}", "gateway.omi.rescan_interval=100ms", "gateway.omi.resend_after=1h"]
    return [*own, f"gateway.callbacks.allow={bench.host}"]


def single(bench: Bench, *more: str) -> tuple[Node, Peer]:
    return bench.single(*settings(bench), *more), Peer(bench)


def parse(document: bytes | str) -> etree._Element:
    root = etree.fromstring(document.encode() if isinstance(document, str) else document)
    # The schemas declare no other root elements.
    if schema() and "opengroup" in root.tag and etree.QName(root).localname in ("omiEnvelope", "Objects"):
        schema().assertValid(root)
    return root


@functools.cache
def schema() -> etree.XMLSchema | None:
    if not (directory := os.environ.get("OMI_SCHEMAS")):
        return None
    files = {path.as_uri(): path.read_bytes().decode(errors="replace") for path in Path(directory).resolve().glob("*.xsd")}

    class Repaired(etree.Resolver):
        """A comment in the O-DF 1.0 schema is not UTF-8."""

        def resolve(self, url: str, _id: str, context: object) -> object:
            return self.resolve_string(files[url].encode(), context)

    parser = etree.XMLParser()
    parser.resolvers.add(Repaired())
    spaces = {url: etree.fromstring(text.encode()).get("targetNamespace") for url, text in files.items()}
    imports = "".join(f"<import namespace='{space}' schemaLocation='{url}'/>" for url, space in spaces.items())
    return etree.XMLSchema(etree.fromstring(f"<schema xmlns='{XS}'>{imports}</schema>", parser))
