"""curl as a client of the HTTP gateway. Each answer is compared with the OpenAPI description."""

import json
import re
import subprocess
from pathlib import Path
from typing import Any, NamedTuple

from bench import PASSWORD, PATIENCE, Bench, Node

OPENAPI = json.loads((Path(__file__).parents[4] / "gateways/http/openapi.json").read_text())
PORT = 8080


class Answer(NamedTuple):
    headers: dict[str, list[str]]
    body: bytes
    status: int

    def json(self) -> Any:
        return json.loads(self.body)


class Api:
    """The API at a port, with one set of credentials."""

    def __init__(self, bench: Bench, *login: str, port: int = PORT) -> None:
        self.bench, self.port, self.url = bench, port, f"http://{bench.host}:{port}"
        self.command = ["curl", "-sg", "--max-time", str(PATIENCE), *(login or ["-u", f"juliet:{PASSWORD}"])]

    def as_user(self, name: str, password: str = PASSWORD) -> "Api":
        return Api(self.bench, "-u", f"{name}:{password}", port=self.port)

    def with_token(self, token: dict[str, str]) -> "Api":
        return Api(self.bench, "--oauth2-bearer", token["token"], port=self.port)

    def attempt(self, method: str, path: str, body: bytes | dict | None = None, *flags: str) -> Answer:
        data = json.dumps(body).encode() if isinstance(body, dict) else body
        command = [*self.command, "-X", method, "-w", "%{stderr}%{http_code}%{header_json}", *flags, self.url + path]
        command += [] if data is None else ["--data-binary", "@-"]
        done = subprocess.run(command, input=data, env=self.bench.environment, capture_output=True, check=False)
        return Answer(json.loads(done.stderr[3:]), done.stdout, int(done.stderr[:3]))

    def __call__(self, status: int, method: str, path: str, body: bytes | dict | None = None, *flags: str) -> Answer:
        answer = self.attempt(method, path, body, *flags)
        assert answer.status == status, (method, path[-60:], answer.status, answer.body[:300])
        if path.startswith("/v1/") and status < 300:
            assert_described(method, path.split("?")[0], answer)
        return answer

    def events(self, query: str, *flags: str, path: str = "events") -> "Events":
        command = [*self.command, "-N", *flags, f"{self.url}/v1/{path}?{query}"]
        return Events(self.bench.spawn(command, stdout=subprocess.PIPE, encoding="utf-8"))


class Events:
    """A stream of server-sent events that has said `ready`."""

    def __init__(self, process: subprocess.Popen) -> None:
        self.process, self.id = process, ""
        self.ready = self.next()
        assert self.ready["type"] == "ready"

    def next(self) -> Any:
        """The next event; None when the gateway has ended the stream."""
        for line in self.process.stdout:
            name, _, value = line.rstrip("\n").partition(": ")
            assert not line.startswith("{"), line
            if name == "id":
                self.id = value
            if name == "data":
                return json.loads(value)
        assert self.process.wait() == 0
        return None


def assert_described(method: str, path: str, answer: Answer) -> None:
    fitting = [
        template
        for template, item in OPENAPI["paths"].items()
        if re.fullmatch(re.sub("{.*?}", ".+", template), path) and method.lower() in item
    ]
    operation = OPENAPI["paths"][max(fitting, key=len)][method.lower()]
    if content := operation["responses"][str(answer.status)].get("content", {}).get("application/json"):
        assert_members(answer.json(), content["schema"])


def assert_members(value: Any, schema: dict[str, Any]) -> None:
    if not schema:
        return
    if "$ref" in schema:
        schema = OPENAPI["components"]["schemas"][schema["$ref"].split("/")[-1]]
    if isinstance(value, dict) and "additionalProperties" in schema:
        for member in value.values():
            assert_members(member, schema["additionalProperties"])
    elif isinstance(value, dict):
        assert set(schema["required"]) <= set(value) <= set(schema["properties"]), value
        for name, member in value.items():
            assert_members(member, schema["properties"][name])
    elif isinstance(value, list):
        for item in value:
            assert_members(item, schema["items"])


def single(bench: Bench, *settings: str) -> tuple[Node, Api]:
    """A broker with the HTTP gateway, and juliet's client."""
    return bench.single(f"gateway.http.listen={bench.host}:{PORT}", *settings), Api(bench)
