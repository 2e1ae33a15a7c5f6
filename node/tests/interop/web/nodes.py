"""Broker processes for the web and upload checks, and the runner of those checks."""

import argparse
import http.client
import os
import ssl
import subprocess
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit

PATIENCE = 60  # seconds for anything that has to happen
PASSWORD = "wherefore"
LISTENERS = ["admin.listen", "edge.c2s", "edge.c2s_tls", "edge.http", "edge.https", "upload.listen", "peer.listen"]

Headers = dict[str, str]


class Response(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes


class Bench(ExitStack):
    """The loopback address, directory and processes of one check. They end with it."""

    def __init__(self, options: argparse.Namespace) -> None:
        super().__init__()
        self.options, self.host = options, options.host
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory()))
        # No proxy and no credentials of the user's environment reach a process.
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(self.directory)}

    def spawn(self, command: list[str], **arguments: Any) -> subprocess.Popen:
        process = self.enter_context(subprocess.Popen(command, env=self.environment, text=True, **arguments))
        self.callback(process.kill)
        return process

    def single(self, *settings: str) -> "Node":
        """A running node with the accounts juliet and romeo."""
        return Node(self, 0, *settings).start().ready().with_accounts()

    def cluster(self, *settings: str) -> tuple[list["Node"], list["Node"]]:
        """Three cores and two edges."""
        peers = [f"{self.host}:{port(number, 'peer.listen')}" for number in range(5)]
        roles = [["roles=core", "peer.bootstrap=3"]] * 3 + [["roles=edge"]] * 2
        common = [f"peer.seeds={','.join(peers[:3])}", *settings]
        nodes = [Node(self, n, f"peer.listen={peers[n]}", f"peer.machine=m{n}", *roles[n], *common).start() for n in range(5)]
        for node in nodes:
            node.ready()
        until(lambda: nodes[3].attempt("cluster", "status", "--check").returncode == 0)
        nodes[3].with_accounts()
        return nodes[:3], nodes[3:]


class Node:
    """A broker with every listener."""

    def __init__(self, bench: Bench, number: int, *settings: str) -> None:
        self.bench, self.number, self.data = bench, number, bench.directory / str(number)
        self.certificate = self.data / "tls/self-signed.pem"
        own = [f"{key}={bench.host}:{port(number, key)}" for key in LISTENERS if key != "peer.listen"]
        own += [f"upload.url=https://localhost:{port(0, 'upload.listen')}/files", "limits.upload.disk_free_min=1MiB"]
        own += ["limits.group.shards=2", "log.filter=error", "auth.mechanisms=SCRAM-SHA-1,PLAIN,ANONYMOUS"]
        self.flags = [f"--data={self.data}", *(f"--set={setting}" for setting in [*own, *settings])]

    def start(self, stderr: Any = None) -> "Node":
        command = [self.bench.options.heronry, "run", *self.flags]
        self.process = self.bench.spawn(command, stdout=subprocess.PIPE, stderr=stderr)
        return self

    def ready(self) -> "Node":
        self.announced = self.process.stdout.readline()
        assert self.announced.startswith("heronry: ready")
        return self

    def announced_port(self, listener: str) -> int:
        return next(int(part.split(":")[-1]) for part in self.announced.split(", ") if part.startswith(f"{listener} "))

    def with_accounts(self) -> "Node":
        for name in ("juliet", "romeo"):
            self.command("user", "add", f"{name}@localhost", "--password", PASSWORD)
        return self

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()

    def attempt(self, *arguments: str) -> subprocess.CompletedProcess:
        command = [self.bench.options.heronry, *arguments, *self.flags]
        environment = self.bench.environment
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=PATIENCE, check=False)

    def command(self, *arguments: str) -> str:
        done = self.attempt(*arguments)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def address(self, listener: str) -> tuple[str, int]:
        return self.bench.host, port(self.number, listener)

    def connect(self, listener: str, preamble: bytes = b"") -> http.client.HTTPConnection:
        """A connection, with TLS where the listener has it; `preamble` comes before that."""
        connection = http.client.HTTPConnection(*self.address(listener), timeout=PATIENCE)
        self.bench.callback(connection.close)
        connection.send(preamble)
        if listener in ("edge.c2s_tls", "edge.https", "upload.listen"):
            tls = ssl.create_default_context(cafile=self.certificate)
            connection.sock = tls.wrap_socket(connection.sock, server_hostname="localhost")
        return connection

    def http(self, listener: str, method: str, url: str, body: Any = None, headers: Headers | None = None) -> Response:
        """One request to this node, whichever host `url` names."""
        with closing(self.connect(listener)) as connection:
            connection.request(method, urlsplit(url)._replace(scheme="", netloc="").geturl(), body, headers or {})
            response = connection.getresponse()
            return Response(response.status, response.headers, response.read())

    def metric(self, series: str) -> float:
        lines = self.http("admin.listen", "GET", "/metrics").body.decode().splitlines()
        return next(float(line.split()[-1]) for line in lines if line.startswith(series))


def port(node: int, listener: str) -> int:
    return 5300 + 10 * node + LISTENERS.index(listener)


def until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, "it did not happen"
        time.sleep(0.2)


def run(names: dict[str, Any]) -> None:
    """Runs the functions `check_...` of a module, and prints a line for each; ends at the first that fails."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--heronry", required=True, help="the broker's binary")
    parser.add_argument("--host", required=True, help="a loopback address whose ports are free")
    parser.add_argument("--only", default="", help="a part of the names of the checks to run")
    options = parser.parse_args()
    for name, check in list(names.items()):
        if name.startswith("check_") and options.only in name:
            with Bench(options) as bench:
                check(bench)
            print("ok", name, flush=True)


def tool(name: str, *arguments: str) -> str:
    """What an installer in tools/ prints: the place of what it has installed."""
    return subprocess.check_output([Path(__file__).parents[4] / "tools" / name, *arguments], text=True).strip()
