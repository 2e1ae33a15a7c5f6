"""Clients for oneM2M and ETSI M2M. Every ETSI document that they receive is validated against its schema."""

import base64
import functools
import http.client
import json
import uuid
from contextlib import closing
from pathlib import Path
from typing import Any

from bench import PASSWORD, PATIENCE, Bench, Node
from lxml import etree

PORT = 8282
TYPES = {"acp": 1, "ae": 2, "cnt": 3, "cin": 4, "grp": 9, "sub": 23}
APPLICATION: dict[str, Any] = {"api": "Ntest", "rr": False, "srv": ["3"]}


def single(bench: Bench, *settings: str) -> Node:
    return bench.single(
        f"gateway.onem2m.listen={bench.host}:{PORT}", f"gateway.callbacks.allow={bench.host}", *settings
    )


def basic(name: str) -> str:
    return "Basic " + base64.b64encode(f"{name}:{PASSWORD}".encode()).decode()


def rules(**rights: int) -> Any:
    return {"acr": [{"acor": [holder], "acop": bits} for holder, bits in rights.items()]}


class Http:
    def __init__(self, bench: Bench, name: str = "juliet", port: int = PORT) -> None:
        self.address, self.name = (bench.host, port), name

    def exchange(self, method: str, path: str, body: str | bytes | None, headers: dict[str, str]) -> bytes:
        """Returns the body, and keeps the rest in `response`."""
        with closing(http.client.HTTPConnection(*self.address, timeout=PATIENCE)) as connection:
            connection.request(method, path, body, {"Authorization": basic(self.name), **headers})
            self.response = connection.getresponse()
            return self.response.read()


class Mca(Http):
    """Paths without a leading slash are below the CSE base."""

    def attempt(
        self, method: str, path: str, body: str | None = None, media_type: str = "application/json"
    ) -> tuple[int, Any]:
        headers = {
            "X-M2M-Origin": f"C{self.name}",
            "X-M2M-RI": uuid.uuid4().hex,
            "X-M2M-RVI": "3",
            "Content-Type": media_type,
        }
        path = path if path.startswith("/") else f"/heronry/{path}".rstrip("/")
        content: Any = self.exchange(method, path, body, headers)
        if content and "xml" not in media_type:
            [content] = json.loads(content).values()
        return int(self.response.headers["X-M2M-RSC"]), content

    def __call__(self, expected: int, *request: str) -> Any:
        code, content = self.attempt(*request)
        assert code == expected, (self.address, request[:2], code, content)
        return content

    def get(self, path: str, expected: int = 2000) -> Any:
        return self(expected, "GET", path)

    def create(self, path: str, kind: str, expected: int = 2001, **attributes: Any) -> Any:
        return self(
            expected, "POST", path, json.dumps({f"m2m:{kind}": attributes}), f"application/json;ty={TYPES[kind]}"
        )

    def update(self, path: str, kind: str, expected: int = 2004, **attributes: Any) -> Any:
        return self(expected, "PUT", path, json.dumps({f"m2m:{kind}": attributes}))

    def contents(self, container: str) -> list[Any] | None:
        """Oldest first; None if there is no such container."""
        code, content = self.attempt("GET", f"{container}?rcn=4")
        if code != 2000:
            return None
        return [instance["con"] for instance in sorted(content.get("m2m:cin", []), key=lambda instance: instance["ct"])]


@functools.cache
def schema(name: str) -> etree.XMLSchema:
    document = etree.parse(Path(__file__).parent / "etsi-m2m" / f"{name.removesuffix('Responses')}.xsd")
    # No response uses this type, and it needs XSD 1.1, which libxml2 lacks.
    for unused in document.findall("*[@name='ContentInstanceFilterCriteriaType']"):
        document.getroot().remove(unused)
    return etree.XMLSchema(document)


def valid(document: bytes) -> Any:
    root = etree.fromstring(document)
    schema(etree.QName(root).localname).assertValid(root)
    return root


def texts(root: Any, name: str) -> list[str]:
    return [element.text for element in root.iter(f"{{*}}{name}")]


def etsi(name: str, content: str = "", identifier: str = "") -> str:
    attribute = identifier and f'{"appId" if name == "application" else "m:id"}="{identifier}"'
    return f'<?xml version="1.0"?>\n<m:{name} xmlns:m="http://uri.etsi.org/m2m" {attribute}>{content}</m:{name}>'


class Mia(Http):
    def __call__(self, expected: int, method: str, path: str, body: str | bytes | None = None) -> Any:
        content = self.exchange(
            method, f"/m2m/heronry/{path.removeprefix('heronry/')}", body, {"Content-Type": "application/xml"}
        )
        assert self.response.status == expected, (method, path, self.response.status, content)
        return content if not content or path.endswith("/content") else valid(content)
