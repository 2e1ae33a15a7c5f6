"""What the checks of gateways share: brokers and gateway processes, a receiver of callbacks, and XMPP clients."""

import argparse
import queue
import subprocess
import sys
import threading
from collections.abc import Callable
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import NamedTuple

sys.path += [str(Path(__file__).parents[1]), str(Path(__file__).parents[1] / "web")]

from client import Client  # noqa: E402
from nodes import PASSWORD, PATIENCE, Bench, Node, port, run, tool, until  # noqa: E402

__all__ = ["PASSWORD", "PATIENCE", "Bench", "Callback", "Client", "Node", "Pod", "Receiver", "run", "tool", "until", "xmpp"]


class Pod(Node):
    """A `heronry gateway` process."""

    def start(self) -> "Pod":
        self.process = self.bench.spawn([self.bench.options.heronry, "gateway", *self.flags], stdout=subprocess.PIPE)
        return self


class Callback(NamedTuple):
    path: str
    headers: Message
    body: bytes
    status: int


class Receiver:
    """An HTTP server at the bench's address. `status` decides what a POST is answered with."""

    def __init__(self, bench: Bench) -> None:
        self.calls: queue.Queue[Callback] = queue.Queue()
        self.status: Callable[[bytes], int] = lambda body: 204
        receiver = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["content-length"]))
                status = receiver.status(body)
                receiver.calls.put(Callback(self.path, self.headers, body, status))
                self.send_response_only(status)
                self.send_header("location", "/redirected")
                self.end_headers()

        server = bench.enter_context(ThreadingHTTPServer((bench.host, 0), Handler))
        threading.Thread(target=server.serve_forever, args=[0.05], daemon=True).start()
        bench.callback(server.shutdown)
        self.url = f"http://{bench.host}:{server.server_port}"

    def next(self) -> Callback:
        return self.calls.get(timeout=PATIENCE)


async def xmpp(node: Node, name: str, *plugins: str) -> Client:
    """A slixmpp client that is available as NAME@localhost/test."""
    options = argparse.Namespace(ca=node.certificate, host=node.bench.host, c2s=port(node.number, "edge.c2s"))
    client = Client(options, name)
    for plugin in plugins:
        client.register_plugin(plugin)
    assert await client.log_in() == "session_start"
    await client.plugin["xep_0199"].send_ping("localhost", timeout=PATIENCE)
    return client
