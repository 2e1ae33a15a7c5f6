#!/usr/bin/env python3
"""Measures a message that two accounts archive next to a persisted publish, in one process of the broker, and prints a table.

make build
loadtest/compare/archive.py target/release
"""

import argparse
import json
import pathlib
import subprocess

from servers import Heronry, hardware, machine


class Archiving(Heronry):
    """All accounts have an archive."""

    def arguments(self):
        return [*super().arguments(), "--set", "archive.accounts=always"]


def measure(options, server, *scenario):
    """The result of a scenario, with the generator on processor 1."""
    report = server.directory / "report.json"
    command = [options.binaries / "heronry-loadtest", *scenario, "--server", f"127.0.0.1:{server.port}", "--tls", "none"]
    command += ["--mechanism", "SCRAM-SHA-1", "--pid", server.pid, "--pin", 1, "--duration", options.seconds, "--json", report]
    subprocess.run(list(map(str, command)), check=True, stdout=subprocess.DEVNULL)
    return json.loads(report.read_text())["result"]


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("binaries", type=pathlib.Path, help="the folder with heronry and heronry-loadtest")
    parser.add_argument("--senders", type=int, default=300, help="senders and publishers, each with one stanza under way")
    parser.add_argument("--seconds", type=int, default=6)
    parser.add_argument("--port", type=int, default=16222)
    options = parser.parse_args()
    with Archiving(options.binaries / "heronry", options.port, cpu=0) as server:
        server.start()
        server.create_accounts(2 * options.senders + 20)
        message = measure(options, server, "messages", "--pairs", options.senders, "--window", 1)["server_cpu_us_per_message"]
        publish = measure(options, server, "telemetry", "--publishers", options.senders)["server_cpu_us_per_publish"]
    print(f"| {options.senders} senders | server CPU |\n|---|---|")
    print(f"| 1:1 message, in both archives | {message:.0f} µs |")
    print(f"| persisted publish with one notification | {publish:.0f} µs |")
    print(f"| ratio | {message / publish:.2f} |\n\n{hardware(machine())}")


if __name__ == "__main__":
    main()
