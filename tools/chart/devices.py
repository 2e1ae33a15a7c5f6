"""Simulated devices that talk through the edges and write down what they see."""

import json
import signal
import subprocess
from pathlib import Path
from typing import Any

from chart import Pod, until

PASSWORD = "demo"
# Mechanism, iterations, salt and keys of that password, so that it is not hashed for each account.
KEYS = (
    "SCRAM-SHA-256,4096,aGVyb25yeS1kZW1v,"
    "o4f9vckGddBx8jmsaWQQxaNriS0mAuIMMHxwV/jEhF0=,Gp4qwbRHD+lEuH/tHE9wwGMAI1R5t0s3kkJLtbA5hf4="
)


class Devices:
    """`heronry-loadtest steady`: each device sends a message every five seconds, and publishes in every fourth round.

    A device whose edge is gone tries the next one, where a Service would choose one for it.
    """

    def __init__(self, directory: Path, count: int, domain: str, edges: list[Pod]) -> None:
        self.program = edges[0].binary.with_name("heronry-loadtest")
        self.history, self.report, self.lines = (directory / name for name in ("history", "report", "lines"))
        accounts = directory / "accounts.csv"
        rows = "".join(f"u{device}@{domain},{KEYS}\n" for device in range(count))
        accounts.write_text(f"jid,mechanism,iterations,salt,stored_key,server_key\n{rows}")
        edges[0].heronry("user", "import", str(accounts))
        first, *others = (f"{edge.ip}:5222" for edge in edges)
        login = [f"--server={first}", f"--domain={domain}", "--tls=starttls"]
        login += ["--mechanism=SCRAM-SHA-256", f"--password-template={PASSWORD}"]
        # A moment in a room first, so that its metrics have samples.
        room = ["room", *login, "--occupants=3", "--warm-up=1", "--duration=1"]
        subprocess.run([self.program, *room], check=True, stdout=subprocess.DEVNULL)
        flags = [*login, f"--also={','.join(others)}", f"--devices={count}"]
        flags += ["--interval=5", "--publish-every=4", "--duration=3600", "--watch"]
        flags += [f"--history={self.history}", f"--json={self.report}"]
        with self.lines.open("w") as lines:
            self.process = subprocess.Popen([self.program, "steady", *flags], stdout=lines)
        self.sockets_lost()

    def sockets_lost(self) -> int:
        """How many connections have ended, by the next of the lines that are written each second."""
        seen = len(self._lines())
        until("devices talk", 300, lambda: len(self._lines()) > seen)
        return int(self._lines()[-1].split("sockets,")[1].split()[0])

    def _lines(self) -> list[str]:
        assert self.process.poll() is None, "the devices have ended"
        return self.lines.read_text().split("\n")[:-1]

    def end(self) -> dict[str, Any]:
        """Ends them, compares their history with the broker's promises, and gives the counts."""
        self.process.send_signal(signal.SIGINT)
        assert self.process.wait(300) == 0, "the devices end with an error"
        checked = subprocess.run([self.program, "check", self.history], capture_output=True, text=True)
        assert checked.returncode == 0, checked.stdout + checked.stderr
        return dict(json.loads(self.report.read_text())["result"])
