"""What the checks of backups share: brokers with MQTT, and paho's clients as their devices."""

import base64
import http.client
import http.server
import json
import queue
import threading
from datetime import datetime, timezone

import paho.mqtt.client as paho
from clustered import object_store
from nodes import PASSWORD, PATIENCE, Node, port, until

HTTP_PORT = 5398
TRY_LATER, WRONG_PASSWORD = "Server unavailable", "Bad user name or password"


class Site(Node):
    def __init__(self, bench, number, *settings):
        self.mqtt = (bench.host, port(number, "peer.listen") + 1)
        own = ["gateway.mqtt.listen={}:{}".format(*self.mqtt), "tls.required=false", "backup.mark_interval=200ms"]
        super().__init__(bench, number, *own, *settings)

    def up(self):
        return self.start().ready()

    def json(self, *arguments):
        return json.loads(self.command(*arguments, "--json"))

    def refuses(self, code, words, *arguments):
        done = self.attempt(*arguments)
        assert done.returncode == code and words in done.stderr, done

    def add(self, *accounts):
        for account in accounts:
            self.command("user", "add", account if "@" in account else f"{account}@localhost", "--password", PASSWORD)
        return self

    def accounts(self):
        return {line.split()[0] for line in self.command("user", "list").splitlines()}

    def backup(self):
        return json.loads(self.attempt("status", "--json").stdout).get("backup", {})

    def reached(self):
        """Waits until the backup has all up to now, and gives a time at which it has just that."""
        now = datetime.now(timezone.utc)
        until(lambda: datetime.fromisoformat(self.backup().get("reaches") or "2000-01-01T00:00Z") > now)
        return self.backup()["reaches"]

    def login(self, account, password=PASSWORD):
        with Device(self, account, password) as device:
            return device.answer

    def records(self, stream, *flags):
        lines = self.command("stream", "read", stream, "--json", *flags).splitlines()
        return [(record["topic"], str(record["payload"])) for record in map(json.loads, lines)]


def three(bench, *settings):
    peers = [f"{bench.host}:{port(number, 'peer.listen')}" for number in range(3)]
    common = [f"peer.seeds={','.join(peers)}", "peer.bootstrap=3", *settings]
    nodes = [Site(bench, n, f"peer.listen={at}", f"peer.machine=m{n}", *common).start() for n, at in enumerate(peers)]
    for node in nodes:
        node.ready()
    until(lambda: nodes[0].attempt("cluster", "status", "--check").returncode == 0)
    return nodes


def encrypted_s3(bench):
    """The settings for an S3 server and a key."""
    (bench.directory / "key").write_text("0f" * 32 + "\n")
    return [object_store(bench)[1].replace("upload.", "backup."), f"backup.key_file={bench.directory}/key"]


def web_server(bench, field):
    """Its URL, and this field of each line that is posted there."""
    payloads = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            lines = self.rfile.read(int(self.headers["Content-Length"])).splitlines()
            payloads.extend(json.loads(line)[field] for line in lines)
            self.send_response_only(204)
            self.end_headers()

    server = bench.enter_context(http.server.ThreadingHTTPServer((bench.host, 0), Handler))
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return f"http://{bench.host}:{server.server_port}/", payloads


def gateway_settings(bench):
    return [f"gateway.http.listen={bench.host}:{HTTP_PORT}", f"gateway.secret={'s' * 32}", f"gateway.callbacks.allow={bench.host}"]


def ask_gateway(bench, login, request, body=None):
    """A request such as `GET /tokens`, as an account or with a token."""
    method, path = request.split()
    proof = f"Bearer {login}" if login.startswith("heronry.") else "Basic " + base64.b64encode(f"{login}:{PASSWORD}".encode()).decode()
    connection = http.client.HTTPConnection(bench.host, HTTP_PORT, timeout=PATIENCE)
    connection.request(method, f"/v1{path}", None if body is None else json.dumps(body), {"Authorization": proof})
    return connection.getresponse()


class Device:
    """A persistent session of MQTT 3.1.1."""

    def __init__(self, site, account, password=PASSWORD):
        self.client = paho.Client(paho.CallbackAPIVersion.VERSION2, account.split("@")[0], False, reconnect_on_failure=False)
        self.answers, self.messages = queue.Queue(), queue.Queue()
        self.client.on_connect = lambda _client, _data, flags, reason, _: self.answers.put((str(reason), flags.session_present))
        self.client.on_subscribe = lambda *all: self.answers.put(all[3])
        self.client.on_message = lambda _client, _data, message: self.messages.put(message.payload.decode())
        self.client.username_pw_set(account, password)
        self.client.connect(*site.mqtt)
        self.client.loop_start()
        self.answer, self.has_session = self.answers.get(timeout=PATIENCE)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.client.disconnect()
        self.client.loop_stop()

    def subscribe(self, topics, qos=1):
        self.client.subscribe(topics, qos)
        assert self.answers.get(timeout=PATIENCE) == [qos]

    def publish(self, topic, *payloads, retain=False):
        for payload in payloads:
            sent = self.client.publish(topic, payload, 1, retain)
            sent.wait_for_publish(PATIENCE)
            assert sent.is_published()

    def take(self, count):
        return [self.messages.get(timeout=PATIENCE) for _ in range(count)]


def populate(site, domain="localhost"):
    """A queue, a retained value, and a stream whose consumer has had two of four records."""
    site.add(*(f"{name}@{domain}" for name in ("meter", "away", "worker")))
    site.command("stream", "add", "readings", "--topics", "readings/#", "--domain", domain)
    site.command("consumer", "add", "readings", "billing", "--domain", domain)
    with Device(site, f"away@{domain}") as away:
        away.subscribe("readings/#")
    with Device(site, f"meter@{domain}") as meter:
        with Device(site, f"worker@{domain}") as worker:
            worker.subscribe("$queue/readings/billing/#")
            meter.publish("readings/meter", "a", "b")
            assert worker.take(2) == ["a", "b"]
            until(lambda: site.json("consumer", "list", "--domain", domain)[0]["lag"] == 0)
        meter.publish("readings/meter", "c", "d")
        meter.publish("state/meter", domain, retain=True)


def has_all(site, domain="localhost"):
    """What `populate` has made is there once, and goes on."""
    with Device(site, f"meter@{domain}") as meter:
        meter.publish("readings/meter", "e")
    with Device(site, f"away@{domain}") as away:
        assert away.has_session and away.take(5) == list("abcde")
        away.subscribe("state/#")
        assert away.take(1) == [domain]
    with Device(site, f"worker@{domain}") as worker:
        assert worker.take(3) == list("cde")
    assert [payload for _, payload in site.records("readings", "--domain", domain)] == list("abcde")
