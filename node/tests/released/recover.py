"""recover.py --heronry PROGRAM: checks that each way back from a disaster has what record.py has stored, which is every kind of row."""

import json
import shutil
import signal

import use
from clients import HOST, PLANT, Bench, Mqtt, Node, isolate, run, until


def replaced(bench: Bench) -> tuple[Node, str]:
    """An empty broker in place of the release's, and the continuous backup of that one."""
    backup = str(bench.directory / "backup")
    bench.environment["HERONRY_BACKUP__TO"] = backup
    node = use.start(bench, 30)
    del bench.environment["HERONRY_BACKUP__TO"]
    # The edge that hung during the recording.
    until(lambda: node.attempt("cluster", "evict", f"{HOST}:5316").returncode == 0)
    node.command("cluster", "upgrade")
    until(lambda: json.loads(node.attempt("status", "--json").stdout).get("backup", {}).get("reaches"))
    node.process.send_signal(signal.SIGTERM)
    node.process.wait()
    shutil.rmtree(node.data)
    return node.start().ready(), backup


def has_all(node: Node) -> None:
    use.rooms(node)
    use.things(node)
    assert Mqtt(node.bench, "sleeper-0").message() == ("firmware", use.FIRMWARE)
    for area in use.STORED_AREAS:
        area.find_lasting(node, use.NOTES)


def check_a_standby_has_all(bench: Bench) -> None:
    node, backup = replaced(bench)
    node.command("restore", backup, "--follow")
    node.command("cluster", "promote")
    use.what_never_expires(node)
    use.gateways(bench)
    has_all(node)


def check_a_rescue_has_all(bench: Bench) -> None:
    node, rescued = replaced(bench)[0], str(bench.directory / "rescued")
    shutil.unpack_archive(use.RELEASE / "data.tar.gz", bench.directory / "disk")
    node.command("backup", rescued, "--from-data", str(bench.directory / "disk/data"))
    node.command("restore", rescued)
    has_all(node)


def check_the_domains_together_have_all(bench: Bench) -> None:
    node, backup = replaced(bench)
    for domain in ("acme.example", PLANT, "localhost"):
        node.command("restore", backup, "--domain", domain)
    has_all(node)


if __name__ == "__main__":
    isolate()
    run(globals())
