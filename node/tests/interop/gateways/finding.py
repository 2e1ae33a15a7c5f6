"""Finding devices by conditions, with `heronry device`."""

import csv
import io
import json
import socket

from bench import PASSWORD, PATIENCE, Bench, Node, run, until
from operators import field, logged, parsed

VERSIONS = ["1.2.3", "1.9.0", "1.10.0"]


def names(node: Node, *words: str) -> list[str]:
    return [line.split("@")[0] for line in node.command("device", "list", *words).splitlines()]


def check_devices_are_found_sorted_paged_and_counted(bench: Bench) -> None:
    node, _ = logged(bench)
    lines = [f"hp-{n},{PASSWORD},key-{n},{VERSIONS[n % 3]}\n" for n in range(1, 12)]
    (file := bench.directory / "pumps.csv").write_text("jid,password,KEY,FIRMWARE\n" + "".join(lines))
    node.command("thing", "import", str(file))
    assert names(node, "--where", "tag.FIRMWARE>1.9.0", "--sort", "-name") == ["hp-11", "hp-8", "hp-5", "hp-2"]
    assert names(node, "--where", "name=HP-1") == names(node, "--where", "account=hp-1@localhost") == ["hp-1"]
    for order in [[], ["--sort", "-tag.FIRMWARE"]]:
        pages = [node.attempt("device", "list", "--limit", "5", *order)]
        while pages[-1].stderr:
            pages.append(node.attempt("device", "list", "--limit", "5", *order, *pages[-1].stderr.split()[-2:]))
        assert len(pages) == 3 and "".join(page.stdout for page in pages) == node.command("device", "list", *order)
    assert names(node, *order)[-3:] == ["hp-9", "juliet", "romeo"]
    counts = node.command("device", "list", "--count-by", "tag.FIRMWARE", "--csv").split()
    assert counts == ["tag.FIRMWARE,devices,online", "1.9.0,4,0", "1.10.0,4,0", "1.2.3,3,0", ",2,0"], counts
    for flag, word in [("--where", "ofline_for>1d"), ("--sort", "ofline_for"), ("--count-by", "ofline_for")]:
        refused = node.attempt("device", "list", "--csv", flag, word)
        assert refused.returncode and not refused.stdout and "did you mean offline_for?" in refused.stderr, refused


def check_a_device_shows_its_connection_and_its_text_stays_text(bench: Bench) -> None:
    node, _ = logged(bench)
    node.command("thing", "add", "pump", "SN=1", "KEY=secret", "--password", PASSWORD)
    report = json.dumps({"note": "=1+2", "cold": -5}).encode()
    with socket.create_connection((bench.host, 1883), PATIENCE) as pump:
        connect = field("MQTT") + bytes([4, 0xC2, 0, 90]) + field("pump") + field("pump") + field(PASSWORD)
        for kind, body in [(0x10, connect), (0x32, field("$things/report") + b"\0\1" + report)]:
            pump.sendall(bytes([kind, len(body)]) + body)
            assert pump.recv(4)
        session, address = parsed(node, "device", "show", "pump")["sessions"][0], pump.getsockname()[0]
        assert [session["version"], session["keep_alive_seconds"], session["counters"]] == ["3.1.1", 90, {"received": 1, "sent": 0}]
    until(lambda: not names(node, "--online"))
    assert parsed(node, "device", "list", "pump")["since"] == parsed(node, "device", "show", "pump")["account"]["last_contact"]
    text = node.command("device", "list", "--csv", "--where", "reported.cold<0", "--field", "reported.note", "--field", "reported.cold")
    [row] = csv.DictReader(io.StringIO(text))
    assert [row["reported.note"], row["reported.cold"], row["address"], row["protocol"]] == ["'=1+2", "-5", address, "mqtt"], row


if __name__ == "__main__":
    run(globals())
