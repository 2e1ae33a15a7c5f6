"""Runs the shell examples of a gateway's page."""

import re
import subprocess
from pathlib import Path

from bench import PATIENCE, Bench


def follow(bench: Bench, page: str) -> str:
    """Starts a broker with the settings of the first example, runs the others, and returns their output."""
    text = (Path(__file__).parents[4] / "docs/connect" / page).read_text().replace("127.0.0.1", bench.host)
    start, *examples = re.findall(r"```sh\n(.*?)```", text, re.DOTALL)
    node = bench.single(*re.findall(r"--set (\S+)", start))
    for configuration in re.findall(r"```toml\n(.*?)```", text, re.DOTALL):
        (file := bench.directory / "example.toml").write_text(configuration)
        node.command("config", "check", str(file))
    command = ["sh", "-ec", "".join(examples)]
    return subprocess.check_output(command, env=bench.environment, text=True, timeout=PATIENCE)
