"""The commands of operators, with MQTT clients and clients of a gateway."""

import base64
import json
import re
import socket
import ssl
import subprocess
from pathlib import Path
from typing import Any

from bench import PASSWORD, PATIENCE, Bench, Node, Receiver, run, until
from coap_clients import libcoap
from curl import PORT, Api
from nodes import port

ROOT = Path(__file__).parents[4]
STREAM = (b"<stream:stream to='localhost' version='1.0' xmlns='jabber:client' "
          b"xmlns:stream='http://etherx.jabber.org/streams'>")


def field(text: str | bytes) -> bytes:
    data = text.encode() if isinstance(text, str) else text
    return len(data).to_bytes(2, "big") + data


class Mqtt:
    """A client of MQTT 3.1.1 with a persistent session and the will `gone`. `code` is that of its CONNACK."""

    def __init__(self, bench: Bench, user: str, name: str, password: str = PASSWORD, source: str = "") -> None:
        opened = socket.create_connection((bench.host, 1883), PATIENCE, (source or bench.host, 0))
        self.socket = bench.enter_context(opened)
        self.input = bench.enter_context(self.socket.makefile("rb"))
        self.send(0x10, field("MQTT") + b"\x04\xcc\0\0" + b"".join(map(field, [name, "gone", "bye", user, password])))
        self.is_present, self.code = self.read()

    def send(self, kind: int, body: bytes) -> None:
        size, head = len(body), bytes([kind])
        while size > 127:
            size, head = size >> 7, head + bytes([size & 127 | 128])
        self.socket.sendall(head + bytes([size]) + body)

    def read(self) -> bytes:
        """The body of the next packet; nothing when the connection has ended."""
        if not self.input.read(1):
            return b""
        size, shift = 0, 0
        while (byte := self.input.read(1)[0]) > 127:
            size, shift = size | (byte & 127) << shift, shift + 7
        return self.input.read(size | byte << shift)

    def subscribe(self, topic: str) -> "Mqtt":
        self.send(0x82, b"\0\1" + field(topic) + b"\1")
        assert self.read() == b"\0\1\1"
        return self

    def publish(self, topic: str, payload: bytes) -> None:
        self.send(0x32, field(topic) + b"\0\1" + payload)
        assert self.read() == b"\0\1"

    def message(self) -> bytes:
        body = self.read()
        end = 2 + int.from_bytes(body[:2], "big")
        self.send(0x40, body[end : end + 2])
        return body[end + 2 :]

    def leave(self) -> None:
        self.send(0xE0, b"")
        assert self.read() == b""


def listeners(bench: Bench) -> list[str]:
    return [f"gateway.mqtt.listen={bench.host}:1883", f"gateway.http.listen={bench.host}:{PORT}"]


def logged(bench: Bench, *settings: str) -> tuple[Node, Path]:
    """A broker, and its log at the default level."""
    node, log = Node(bench, 0, *listeners(bench), "log.filter=info", *settings), bench.directory / "log"
    command = [bench.options.heronry, "run", *node.flags]
    node.process = bench.spawn(command, stdout=subprocess.PIPE, stderr=bench.enter_context(log.open("w")))
    return node.ready().with_accounts(), log


def parsed(node: Node, *arguments: str) -> Any:
    return json.loads(node.command(*arguments, "--json"))


def with_bytes(node: Node, *arguments: str, data: bytes = b"") -> bytes:
    command = [node.bench.options.heronry, *arguments, *node.flags]
    return subprocess.run(command, input=data, stdout=subprocess.PIPE, timeout=PATIENCE, check=True).stdout


def check_sessions_are_shown_and_ended_under_every_name_from_another_node(bench: Bench) -> None:
    peer = f"{bench.host}:5306"
    core = Node(bench, 0, f"peer.listen={peer}", "peer.machine=core").start().ready().with_accounts()
    joining = ["roles=edge", f"peer.listen={bench.host}:5316", f"peer.seeds={peer}", "gateway.secret=" + "s" * 32]
    edge = Node(bench, 1, *joining, *listeners(bench)).start().ready()
    core.command("user", "add", "hall.lamp@localhost", "--password", PASSWORD)
    lamp = Mqtt(bench, "Hall.Lamp", "Lamp/1").subscribe("cmd/+").subscribe("$share/g/cmd/#")
    for node, account in [(core, "hall.lamp"), (edge, "HALL.lamp"), (edge, "Hall.Lamp@LOCALHOST")]:
        for name in (account, f"{account}/Lamp/1"):
            [shown] = parsed(node, "session", "show", name)
            assert (shown["protocol"], shown["address"], shown["transport"]) == ("mqtt", bench.host, "tcp"), shown
            assert shown["filters"] == [{"filter": "$share/g/cmd/#", "qos": 1}, {"filter": "cmd/+", "qos": 1}]
            assert shown["will"] == {"topic": "gone", "qos": 1, "retain": False, "bytes": 3, "delay": 0}
            assert [listed["jid"] for listed in parsed(node, "session", "list", name)] == ["hall.lamp@localhost/Lamp/1"]
    assert edge.command("user", "list", "--domain", "LocalHost", "--prefix", "Hall") == "hall.lamp@localhost\n"
    assert "  hall.lamp@localhost/Lamp/1  cmd/+  qos 1  connected\n" in edge.command("pubsub", "show", "cmd/lamp")

    for topic in ("cmd", "cmd/lamp", "pubsub.localhost/cmd/lamp"):
        assert "topics cannot be traced" in edge.attempt("trace", topic, "--for", "1s").stderr, topic

    lamp.leave()
    Api(bench)(200, "PUT", "/v1/topics/cmd/lamp", b"ON")
    until(lambda: parsed(edge, "messages", "hall.lamp")["queued"] == 2)
    assert "\naddress         -\n" in edge.command("session", "show", "hall.lamp")
    assert [one["connected"] for one in parsed(edge, "pubsub", "show", "cmd/lamp")["mqtt_subscribers"]] == [False] * 2
    assert edge.command("session", "end", "hall.lamp/Lamp/1") == "hall.lamp/Lamp/1: 1 ended\n"
    waiting = parsed(edge, "messages", "hall.lamp")
    assert waiting == {"messages": 0, "bytes": 0, "queued": 0, "lost": {"mqtt-shared-member": 2}}, waiting
    assert not Mqtt(bench, "hall.lamp", "Lamp/1").is_present

    [shown] = parsed(core, "session", "show", "Juliet")
    assert (shown["protocol"], shown["address"].startswith("127.")) == ("gateway", True), shown
    assert core.command("session", "end", "juliet") == "juliet: 1 ended\n"


def check_a_trace_has_the_packets_of_a_client_and_no_payload(bench: Bench) -> None:
    node = bench.single(*listeners(bench), "domains=localhost,other.example")
    node.command("user", "add", "romeo@other.example", "--password", PASSWORD)
    assert "romeo@localhost or romeo@other.example" in node.attempt("session", "list", "romeo").stderr
    Mqtt(bench, "juliet", "away").subscribe("t").leave()
    app = Mqtt(bench, "juliet", "app").subscribe("t")
    command = [bench.options.heronry, "trace", "juliet", "--for", f"{PATIENCE}s", *node.flags]
    trace = bench.spawn(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
    assert "tracing" in trace.stderr.readline()
    Mqtt(bench, "romeo", "other").publish("other", b"secret")
    meter = Mqtt(bench, "juliet", "meter")
    meter.publish("t", b"secret")
    assert app.message() == b"secret"
    meter.socket.shutdown(socket.SHUT_RDWR)
    publish = "publish topic=t qos=1 retain=false bytes=6"
    missing = [
        "received .* connect from=juliet@localhost/meter clean_start=false will=gone",
        "connected .* to=juliet@localhost/meter",
        *(f"{step} .* {publish} from=juliet@localhost/meter" for step in ("received", "accepted")),
        f"queued .* {publish} client=juliet@localhost/away",
        *(f"{step} .* {publish} to=juliet@localhost/app" for step in ("delivered", "confirmed")),
        "will published .* topic=gone",
    ]
    while missing:
        line = trace.stdout.readline()
        assert line and "secret" not in line and "romeo" not in line, (line, missing)
        missing = [step for step in missing if not re.search(step, line)]


def check_bytes_are_published_and_read_as_they_are(bench: Bench) -> None:
    node = bench.single(*listeners(bench))
    lamp, every_byte = Mqtt(bench, "juliet", "lamp").subscribe("cmd/#"), bytes(range(256))
    (bench.directory / "text").write_bytes(b" <a>\r\n")
    for arguments, expected in [
        (["ON", "--raw", "--retain"], b"ON"),
        (["ON"], b'"ON"'),
        (["--file", str(bench.directory / "text")], b" <a>\r\n"),
        (["--file", "-", "--type", "image/png"], every_byte),
    ]:
        with_bytes(node, "publish", "cmd/lamp", *arguments, data=every_byte)
        assert lamp.message() == with_bytes(node, "pubsub", "items", "cmd/lamp", "--raw") == expected
    assert with_bytes(node, "pubsub", "items", "cmd/lamp", "--raw", "--retained") == b"ON"
    node.command("publish", "cmd/lamp", "", "--raw", "--retain")
    assert node.attempt("pubsub", "items", "cmd/lamp", "--raw", "--retained").returncode == 12
    for wrong in [[], ["ON", "--retain"], ["ON", "--file", "-"], ["--file", str(bench.directory / "none")]]:
        assert node.attempt("publish", "cmd/lamp", *wrong).returncode == 2, wrong
    for name in ["cmd/#", "cmd/+/x", "$SYS/x"]:
        assert node.attempt("publish", name, "ON", "--raw").returncode == 2, name


def check_refused_logins_are_logged_for_the_filter_of_the_manual(bench: Bench) -> None:
    node, log = logged(bench, "limits.rate.enabled=false", f"gateway.coap.listen_tls={bench.host}:5684")
    forged = "\n2030-01-01T00:00:00.000000Z  INFO login: login refused address=127.0.0.9"
    forged += " protocol=mqtt reason=not-authorized "
    assert Mqtt(bench, "Juliet", "garage", "wrong", "127.0.0.2").code == 4
    assert Mqtt(bench, f'"{forged}', "address=127.0.0.9", "wrong", "127.0.0.3").code == 4
    Api(bench, "-u", "romeo:wrong", "--interface", "127.0.0.4")(401, "GET", "/v1/topics")
    Api(bench, "--oauth2-bearer", "wrong", "--interface", "127.0.0.5")(401, "GET", "/v1/topics")
    for source, passwords in [("127.0.0.6", ["wrong", PASSWORD]), ("127.0.0.7", ["wrong", "worse"])]:
        plain_socket = socket.create_connection((bench.host, port(0, "edge.c2s_tls")), PATIENCE, (source, 0))
        tls = ssl.create_default_context(cafile=node.certificate)
        with tls.wrap_socket(plain_socket, server_hostname="localhost") as xmpp:
            xmpp.sendall(STREAM)
            for password in passwords:
                plain = base64.b64encode(f"\0romeo\0{password}".encode())
                xmpp.sendall(b"<auth xmlns='urn:ietf:params:xml:ns:xmpp-sasl' mechanism='PLAIN'>" + plain + b"</auth>")
                heard = b""
                while not re.search(b"</failure>|<success", heard):
                    heard += xmpp.recv(4096)
    until(lambda: "127.0.0.7" in log.read_text())
    for source, sent in [("127.0.0.10", b""), ("127.0.0.11", b"GET / HTTP/1.1\r\n\r\n")]:
        for listener in (port(0, "edge.c2s_tls"), 5684):
            with socket.create_connection((bench.host, listener), PATIENCE, (source, 0)) as stranger:
                stranger.sendall(sent)
                stranger.shutdown(socket.SHUT_WR)
                stranger.recv(4096)
    failed = "TLS handshake failed address=127.0.0.11 protocol={} reason=protocol"
    until(lambda: all(failed.format(protocol) in log.read_text() for protocol in ("xmpp", "gateway")))
    assert "address=127.0.0.10 " not in log.read_text()
    libcoap("-B1", "-u", "pump", "-k", "wrong", f"coaps://{bench.host}/ps/t")
    until(lambda: 'reason=psk account="" client="pump"' in log.read_text())
    for _ in range(15):
        Mqtt(bench, "nobody", "guess", "wrong", "127.0.0.8")
    Mqtt(bench, "nobody", "last", "wrong", "127.0.0.2")
    until(lambda: 'omitted=5 account="nobody@localhost" client="last"' in log.read_text())
    line = 'address=127.0.0.2 protocol=mqtt reason=not-authorized account="juliet@localhost" client="garage"'
    assert line in log.read_text() and "wrong" not in log.read_text()

    manual = (ROOT / "docs/operate/connections.md").read_text()
    [definition] = re.findall(r"```ini\n(# /etc/fail2ban/filter.d.*?)```", manual, re.S)
    (bench.directory / "heronry.conf").write_text(definition)
    found = subprocess.check_output(["fail2ban-regex", "-o", "ip", log, bench.directory / "heronry.conf"], text=True)
    assert found.split() == [f"127.0.0.{host}" for host in [2, 3, 4, 5, 7, *[8] * 10, 2]], log.read_text()


def check_losses_are_counted_and_logged_once(bench: Bench) -> None:
    node, log = logged(bench, "limits.mqtt.queue_bytes_max=1KiB", f"gateway.callbacks.allow={bench.host}")
    Mqtt(bench, "romeo", "away").subscribe("t").leave()
    receiver = Receiver(bench)
    receiver.status = lambda body: 400
    Api(bench)(201, "PUT", "/v1/webhooks/h", {"url": receiver.url, "topics": ["t"]})
    meter = Mqtt(bench, "juliet", "meter")
    for _ in range(5):
        meter.publish("t", b"x" * 600)
    until(lambda: parsed(node, "session", "show", "romeo/away")[0]["lost"] == {"mqtt-queue-full": 3})
    until(lambda: parsed(node, "messages", "juliet")["lost"] == {"callback": 5})
    assert node.metric('heronry_messages_lost_total{cause="mqtt-queue-full"}') == 3
    lines = [line for line in log.read_text().splitlines() if " loss: " in line]
    assert len(lines) == 2, log.read_text()
    assert 'jid="romeo@localhost/away" messages=1 bound="limits.mqtt.queue_bytes_max"' in "".join(lines)

    metrics = node.http("admin.listen", "GET", "/metrics").body.decode()
    causes = set(re.findall('heronry_messages_lost_total{cause="(.*)"}', metrics))
    assert set(re.findall(r"^\| `([a-z-]+)` \|", (ROOT / "docs/promises/acknowledged.md").read_text(), re.M)) == causes
    alerts = (ROOT / "helm/heronry/alerts/heronry.yaml").read_text()
    alerted = re.findall('heronry_messages_lost_total{cause=~"(.*)"}', alerts)
    assert sorted("|".join(alerted).split("|")) == sorted(causes)


def check_a_backup_has_what_was_acknowledged_a_moment_before(bench: Bench) -> None:
    node = bench.single(*listeners(bench), "limits.shard.durables_under_way_max=1")
    Mqtt(bench, "romeo", "away").subscribe("t/#").leave()
    meter, payloads = Mqtt(bench, "juliet", "meter"), [str(number).encode() for number in range(1, 301)]
    for number, payload in enumerate(payloads, 1):
        meter.send(0x34, field(f"t/{number % 4}") + number.to_bytes(2, "big") + payload)
    assert all(meter.read() for _ in payloads)
    node.command("backup", str(bench.directory / "backup"))
    node.kill()
    restored = Node(bench, 1, *listeners(bench), "limits.group.shards=3").start().ready()
    restored.command("restore", str(bench.directory / "backup"))
    assert parsed(restored, "session", "show", "romeo/away")[0]["queued_messages"] == len(payloads)
    away = Mqtt(bench, "romeo", "away")
    assert sorted(away.message() for _ in payloads) == sorted(payloads)


if __name__ == "__main__":
    run(globals())
