"""rhea as a client of single steps."""

import json
import os
import subprocess
from contextlib import suppress
from pathlib import Path
from typing import Any

from bench import PATIENCE, Bench, tool


def start(bench: Bench, **order: Any) -> subprocess.Popen:
    command = ["node", str(Path(__file__).with_suffix(".mjs")), json.dumps({"host": bench.host, "username": "juliet", **order})]
    return bench.spawn(["env", f"NODE_PATH={tool('npm.sh')}", *command], stdin=subprocess.PIPE, stdout=subprocess.PIPE)


def send(bench: Bench, address: str, body: bytes, **fields: Any) -> None:
    assert start(bench, address=address, message={"body": body.hex(), **fields}).wait(PATIENCE) == 0


class Receiver:
    """An open link that gives credit for one message at a time. An outcome is `accept`, `release`, `reject` or `none`."""

    def __init__(self, bench: Bench, address: str, *outcomes: str) -> None:
        self.process = start(bench, address=address, outcomes=outcomes)
        assert self.next() is None

    def next(self) -> Any:
        return json.loads(self.process.stdout.readline())

    def bodies(self) -> list[str]:
        """Goes on after `wait`, and to the end."""
        with suppress(BrokenPipeError):
            os.write(self.process.stdin.fileno(), b"\n")
        lines = self.process.stdout.read()
        assert self.process.wait() == 0
        return [bytes.fromhex(json.loads(line)["body"]).decode() for line in lines.splitlines()]
