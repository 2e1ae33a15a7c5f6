"""`heronry migrate mosquitto` as an operator runs it: twice, with too little, and as its page says.

HERONRY_RETAINED_VALUES sets the number of values.
"""

import os
import re
import subprocess
from pathlib import Path

from bench import PATIENCE, Bench, Node, run, until
from mosquitto import Message, Mosquitto, Raw, listens, login, make_certificates, migrate, passwords

CONF = "listener 1883 HOST\npassword_file passwords\nacl_file acl\n"
ACL = "user admin\ntopic #\ntopic $aws/#\n\nuser lamp\ntopic lamp/#\n"


def heronry(bench: Bench, *settings: str) -> Node:
    return Node(bench, 0, f"gateway.mqtt.listen={bench.host}:1884", *settings).start().ready()


def omitted(report: dict) -> str:
    return "\n".join(one["what"] for one in report["not_carried_over"])


def check_values_beyond_the_queue_of_mosquitto_all_come_as_they_were(bench: Bench) -> None:
    node, count = heronry(bench), int(os.environ.get("HERONRY_RETAINED_VALUES", "300"))
    limits = "" if count > 1000 else "max_queued_messages 50\nmax_inflight_bytes 100\n"
    mosquitto = Mosquitto(bench, CONF + limits, passwords=passwords("admin"), acl=ACL)
    values = [Message(f"many/{number}", b"%d" % number, number % 2, True) for number in range(count)]
    special = [
        Message("$aws/shadow", b"{}", 2, True, b"\x01\x01\x08\x00\x01r\x09\x00\x01\xff"),
        Message("one/large", bytes(range(256)) * 1024, 1, True),
    ]
    writer = Raw(bench, 1883, "admin")
    for value in [*values, *special, Message("expiring", b"x", 1, True, b"\x02\x00\x00\x01\x00"), Message("$aws/" + "x" * 1024, retain=True)]:
        assert all(writer.publish(value))
    report = migrate(node, mosquitto.conf, *login(bench, "admin"), code=12)
    assert report["retained"] == {"read": count + 4, "stored": count + 3, "kept": 0, "refused": 1}, report
    assert "longer than 1023 bytes" in omitted(report)
    reader = Raw(bench, 1884, "admin")
    assert sorted(reader.subscribe("many/#", "one/#", "$aws/#").take(count + 2)) == sorted(values + special)
    [expiring] = reader.subscribe("expiring").take(1)
    assert expiring.properties[0] == 2 and 0 < int.from_bytes(expiring.properties[1:], "big") <= 256


def check_a_second_run_keeps_what_is_newer(bench: Bench) -> None:
    node = heronry(bench)
    mosquitto = Mosquitto(bench, CONF, passwords=passwords("admin", "lamp"), acl=ACL)
    writer, flags = Raw(bench, 1883, "admin"), login(bench, "admin")
    writer.publish(*(Message(f"lamp/{name}", b"old", retain=True) for name in "abc"))
    (own := bench.directory / "heronry-mosquitto.toml").write_text("# mine\n")
    (policy := bench.directory / "policy.toml").write_text("# alarms\n[[topics]]\nfilter = 'alarms/#'\nkeep = 5\n")
    node.command("policy", "apply", str(policy))

    dry = migrate(node, mosquitto.conf, "--dry-run", *flags)
    assert dry["accounts"]["read"] == 2 and dry["retained"]["read"] == 3
    assert node.command("user", "list") == "" and node.command("policy", "show") == policy.read_text()
    first = migrate(node, mosquitto.conf, *flags)
    assert first["configuration"] == {"file": "heronry-mosquitto-2.toml", "changed": True} and own.read_text() == "# mine\n"
    assert policy.read_text() in node.command("policy", "show") == dry["policy"]["text"]

    assert Raw(bench, 1884, "lamp").publish(Message("lamp/a", b"here", retain=True)) == [True]
    node.command("user", "passwd", "lamp@localhost", "--password", "new")
    writer.publish(Message("lamp/b", b"there", retain=True))
    second = migrate(node, mosquitto.conf, *flags)
    assert (second["accounts"]["kept"], second["retained"]["kept"], second["retained"]["stored"]) == (2, 2, 1), second
    assert "keep their passwords" in omitted(second) and "keep their passwords" not in omitted(first)
    assert not second["policy"]["changed"] and not second["configuration"]["changed"]
    values = Raw(bench, 1884, "lamp", password="new").subscribe("lamp/#").take(3)
    assert [value.payload for value in sorted(values)] == [b"here", b"there", b"old"]

    (mosquitto.directory / "acl").write_text(ACL + "user late\ntopic late\n")
    assert "--replace-rules" in migrate(node, mosquitto.conf, *flags, code=12)["error"]
    (mosquitto.directory / "acl").write_text(ACL + "user late\ntopic raed late\n")
    assert "acl line 8: `raed`" in migrate(node, mosquitto.conf, "--replace-rules", code=2)["error"]
    assert "late" not in node.command("user", "list")


def check_values_that_are_missing_are_named(bench: Bench) -> None:
    node = heronry(bench, "domains=localhost,fleet.example")
    make_certificates(directory := bench.directory / "mosquitto", "admin")
    secure = "listener 8883 HOST\ncafile ca.crt\ncertfile server.crt\nkeyfile server.key\nrequire_certificate true\nuse_identity_as_username true\n"
    mosquitto = Mosquitto(bench, CONF + secure + "max_queued_bytes 200\n", passwords=passwords("admin", "lamp"), acl=ACL)
    writer = Raw(bench, 1883, "admin")
    writer.publish(Message("lamp/a", retain=True), Message("other", retain=True))

    report = migrate(node, mosquitto.conf, "--domain", "fleet.example", code=1)
    assert "--user" in report["error"] and node.command("user", "list").split() == ["admin@fleet.example", "lamp@fleet.example"]
    report = migrate(node, mosquitto.conf, *login(bench, "lamp"))
    assert report["retained"]["read"] == 1 and 'the user "lamp", from whom the ACL hides' in omitted(report), report
    report = migrate(node, mosquitto.conf, "--certificate", str(directory / "client.crt"), "--key", str(directory / "client.key"))
    assert report["retained"]["read"] == 2 and "hides" not in omitted(report), report
    for number in range(5):
        writer.publish(Message(f"large/{number}", b"x" * 100, retain=True))
    assert "max_queued_bytes 0" in migrate(node, mosquitto.conf, *login(bench, "admin"), code=1)["error"]
    mosquitto.stop()
    assert "does not run there" in migrate(node, mosquitto.conf, code=1)["error"]
    node.kill()
    migrate(node, mosquitto.conf, code=10)


def check_the_page_as_written(bench: Bench) -> None:
    page = (Path(__file__).parents[4] / "docs/start/mosquitto.md").read_text().replace("127.0.0.1", bench.host)
    bench.directory.chmod(0o755)
    bench.environment["PATH"] = f"{Path(bench.options.heronry).parent}:{bench.environment['PATH']}:/usr/sbin"
    for key, port in [("ADMIN__LISTEN", 5280), ("EDGE__C2S", 5222), ("EDGE__C2S_TLS", 5223)]:
        bench.environment[f"HERONRY_{key}"] = f"{bench.host}:{port}"
    servers, said = [], ""
    for language, file, text in re.findall(r"```(\w+) tour ?(\S*)\n(.*?)```", page, re.DOTALL):
        if file:
            (bench.directory / file).write_text(text)
        elif language == "text":
            assert text in said, said
        elif text.startswith("mosquitto -c"):
            servers.append(bench.spawn(text.split(), cwd=bench.directory))
            until(lambda: listens(bench.host, 1883))
        elif text.startswith("heronry run"):
            while "--config" in text and servers:
                servers[-1].terminate()
                servers.pop().wait()
            servers.append(bench.spawn(text.split(), cwd=bench.directory, stdout=subprocess.PIPE))
            assert servers[-1].stdout.readline().startswith("heronry: ready")
        else:
            said = subprocess.check_output(["sh", "-ec", text], cwd=bench.directory, env=bench.environment, text=True, timeout=PATIENCE)
    assert len(servers) == 1


run(globals())
