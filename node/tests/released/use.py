"""use.py --heronry PROGRAM: checks that a broker serves what record.py has stored with a release.

HERON_RELEASE names the folder of the release, if that is not the last one.
The broker's clock is set by libfaketime, so that the calendar takes nothing away.
"""

import base64
import glob
import hmac
import json
import os
import shutil
import ssl
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

from clients import (
    HERE, HOST, LAST_RELEASE, PASSWORD, PATIENCE, PROTOCOL, PUBSUB, ROOM, ROOT, SECRETS, THINGS, WEBHOOK_PORT,
    Bench, Component, Metrics, Mqtt, Node, Xmpp,
    api, attribute, declared, form, has, isolate, metrics, run, silence_dns, until,
)  # fmt: skip
from record import ACCOUNTS, AREAS, FIRMWARE, SLEEPERS, TEDS, fill

RELEASE = HERE / os.environ.get("HERON_RELEASE", LAST_RELEASE)
STORED_AREAS = AREAS[: {"8403b22": 0, "3d166918": 4}.get(RELEASE.name)]
NOTES = json.loads((RELEASE / "notes.json").read_text())
FERRIES = "<search xmlns='urn:nfi:iot:geo:1.0' minLat='0' maxLat='2' minLon='0' maxLon='3' maxCount='9'/>"


def later(bench: Bench, seconds_later: int) -> Node:
    """A broker with the release's configuration and no data, so long after the recording. It is not started."""
    silence_dns(bench)
    libraries = glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")
    assert libraries, "libfaketime is not installed: tools/setup.sh tests installs it"
    offset = NOTES["time"] + seconds_later - int(time.time())
    bench.environment |= {"LD_PRELOAD": libraries[0], "FAKETIME": f"{offset:+}", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}
    node = Node(bench, 0)
    node.data = bench.directory / "data"
    node.certificate = node.data / "tls/self-signed.pem"
    node.flags = [f"--data={node.data}", f"--config={RELEASE}/heronry.toml", *(f"--set={secret}" for secret in SECRETS)]
    # A repeat may be due before the app server is back, and the next would take minutes.
    node.flags += ["--set=limits.push.retry_after=1s", "--set=limits.push.attempts_max=10"]
    return node


def start(bench: Bench, seconds_later: int) -> Node:
    """Starts such a broker on the release's data directory."""
    node = later(bench, seconds_later)
    shutil.unpack_archive(RELEASE / "data.tar.gz", bench.directory)
    certificate = node.certificate.read_text()
    node.start().ready()
    assert seconds_later > 86400 or ssl.get_server_certificate(node.address("edge.c2s_tls")) in certificate
    return node


def items(client: Xmpp, node: str, to: str = PUBSUB) -> str:
    return client.get(to, f"<pubsub xmlns='{PROTOCOL}/pubsub'><items node='{node}'/></pubsub>")


def logs_in(node: Node, user: str) -> bool:
    return "<success" in Xmpp(node).enter_at_once("PLAIN", f"\0{user}\0{PASSWORD}".encode(), "")


def token_logs_in(node: Node) -> bool:
    proof = b"juliet\0" + hmac.digest(NOTES["fast"].encode(), b"Initiator", "sha256")
    return "<success" in Xmpp(node).enter_at_once("HT-SHA-256-NONE", proof, "<fast xmlns='urn:xmpp:fast:0' count='1'/>")


def what_never_expires(node: Node) -> None:
    listed = set(node.command("user", "list").split())
    assert listed >= {f"{name}@localhost" for name in ACCOUNTS.split()} - {"rosaline@localhost"}
    assert "rosaline@localhost" not in listed
    assert [logs_in(node, user) for user in ("guest", "tybalt")] == [True, False]
    has(Xmpp(node).log_in("admin").command("localhost", f"{PROTOCOL}/admin#edit-blacklist"), "paris@localhost")
    has(node.command("key", "list"), "factory")
    has(node.command("ban", "list"), "192.0.2.0/24")

    juliet = Xmpp(node).log_in("juliet")
    has(
        juliet.get("", "<query xmlns='jabber:iq:roster'/>"),
        "subscription='both'",
        "<group>Verona<",
        "one@bots.localhost",
    )
    has(juliet.get("", "<query xmlns='jabber:iq:private'><note xmlns='urn:example'/></query>"), ">kept<")
    has(juliet.get("", "<vCard xmlns='vcard-temp'/>"), "Juliet Capulet")
    has(juliet.get("", "<blocklist xmlns='urn:xmpp:blocking'/>"), "tybalt@localhost")
    has(juliet.get("", "<prefs xmlns='urn:xmpp:mam:2'/>"), "default='always'", "nurse@localhost")
    nurse = Xmpp(node).available("nurse")
    assert [nurse.hear("stored ").split("stored ")[1][0] for _ in range(3)] == ["0", "1", "2"]
    nurse.hear("type='subscribe'", "romeo@localhost")
    nurse.hear("The ball is tonight")

    has(items(juliet, "sensors"), "celsius='20'", "celsius='21'", "celsius='22'")
    has(items(juliet, "urn:example:mood", ""), "celsius='37'")
    has(juliet.get(PUBSUB, f"<query xmlns='{PROTOCOL}/disco#items' node='floor'/>"), "node='sensors'")
    has(juliet.get(PUBSUB, f"<query xmlns='{PROTOCOL}/disco#info' node='sensors'/>"), "Readings")
    search = form({"FORM_TYPE": "jabber:iq:search", "heronry#tags": "indoor"})
    has(juliet.set(PUBSUB, f"<query xmlns='jabber:iq:search'>{search}</query>"), "sensors")
    # The broker was killed while it deleted these.
    until(lambda: "hers/" not in node.command("pubsub", "list"))
    assert "doomed" not in has(node.command("pubsub", "list"), "sensors")

    has(juliet.get("conference.localhost", f"<query xmlns='{PROTOCOL}/disco#items'/>"), ROOM, "Hall")
    has(juliet.get(ROOM, "<vCard xmlns='vcard-temp'/>"), "YWJj")
    has(Xmpp(node).log_in("guest").enter("Guest"), "<forbidden")
    has(nurse.enter("Pilgrim"), "<conflict")

    owner = Xmpp(node).log_in("owner")
    has(
        owner.get(THINGS, "<search xmlns='urn:xmpp:iot:discovery'><strEq name='SN' value='7'/></search>"),
        "lamp@localhost",
    )
    has(owner.get(THINGS, "<getRules xmlns='urn:heronry:things:rules:0' jid='lamp@localhost'/>"), "friar@localhost")
    has(owner.get(f"lamp@{THINGS}", "<teds xmlns='urn:heronry:things:0' type='1'/>"), TEDS)
    owner.get(f"lamp@{THINGS}", "<req xmlns='urn:nfi:iot:sd:1.0' id='a' all='true'/>")
    owner.hear("n='Temperature'", "v='12.3'")
    has(owner.get(THINGS, "<getPackages xmlns='urn:nfi:iot:swu:1.0'/>"), "lamp.bin")
    certificate = f"<getCertificate xmlns='urn:xmpp:iot:provisioning' token='{NOTES['thing']}'/>"
    has(owner.get(THINGS, certificate), NOTES["certificate"])

    fresh = Mqtt(node.bench, "fresh").subscribe("plant/#")
    assert (fresh.message(), fresh.properties[-10:]) == (("plant/1/temp", "21"), b"\x26\0\4unit\0\1C")
    # Its client was connected when the broker died.
    assert Mqtt(node.bench, "curious").subscribe("wills/sender").message() == ("wills/sender", "gone")


def accounts(node: Node, bots: Component) -> None:
    assert token_logs_in(node)
    peter = Xmpp(node)
    peter.features()
    peter.set("", f"<preauth xmlns='urn:xmpp:pars:0' token='{NOTES['invitation']}'/>")
    peter.set(
        "", f"<query xmlns='jabber:iq:register'><username>peter</username><password>{PASSWORD}</password></query>"
    )
    assert logs_in(node, "peter")

    juliet = Xmpp(node).log_in("juliet")
    with_romeo = form({"FORM_TYPE": "urn:xmpp:mam:2", "with": "romeo@localhost"})
    juliet.set("", f"<query xmlns='urn:xmpp:mam:2'>{with_romeo}</query>")
    juliet.hear("<result", ">archived<")
    has(juliet.get("romeo@localhost", "<query xmlns='jabber:iq:last'/>"), "seconds=")
    assert node.http("upload.listen", "GET", NOTES["file"]).body == b"file"
    has(
        juliet.ask("get", "upload.localhost", "<request xmlns='urn:xmpp:http:upload:0' filename='b' size='1'/>"),
        "<retry",
    )

    # The notification that was not answered is repeated.
    bots.hear("<iq ", "node='phone'")
    Xmpp(node).available("sleeper").hear("wake up")
    mercutio = Xmpp(node)
    mercutio.authenticate("mercutio")
    mercutio.send(f"<resume xmlns='urn:xmpp:sm:3' previd='{NOTES['stream']}' h='0'/>")
    mercutio.hear("<resumed")
    mercutio.hear(">queued<")
    has(node.command("federation", "status"), "elsewhere.example")


def nodes(node: Node, bots: Component) -> None:
    juliet, romeo = Xmpp(node).available("juliet"), Xmpp(node).available("romeo")
    subscriptions = romeo.get(PUBSUB, f"<pubsub xmlns='{PROTOCOL}/pubsub'><subscriptions/></pubsub>")
    has(subscriptions, "node='site'", "node='friends'", "node='fresh'", "subscription='pending'")
    # As a publisher; the notification comes through two collections.
    romeo.publish("sensors", 23)
    romeo.hear("celsius='23'")
    for bot in ("one", "two"):
        bots.hear("celsius='23'", f"{bot}@bots.localhost")
    juliet.publish("stove", 60)
    until(lambda: "mean='30'" in items(juliet, "mean"))
    has(items(juliet, "fresh"), "celsius='1'")
    # The roster's grant ends the subscription.
    juliet.send("<presence type='unsubscribed' to='romeo@localhost'/>")
    until(lambda: "romeo" not in node.command("pubsub", "show", "friends"))


def rooms(node: Node) -> None:
    romeo = Xmpp(node).log_in("romeo")
    has(romeo.enter("Pilgrim"), "affiliation='member'", "title='Dancer'")
    romeo.hear("<subject>Masks<")
    romeo.set(ROOM, "<query xmlns='urn:xmpp:mam:2'/>")
    romeo.hear("<result", ">welcome<")


def things(node: Node) -> None:
    owner, lamp = Xmpp(node).available("owner"), Xmpp(node).available("lamp")
    has(owner.get(THINGS, "<getQuestions xmlns='urn:heronry:things:rules:0'/>"), "guest@localhost")
    waiting = {"<claimed", "<clearCache", "<boolean name='On' value='true'"}
    while waiting:
        request = lamp.hear("<iq ", "type='set'")
        lamp.send(f"<iq type='result' id='{attribute(request, 'id')}' to='{THINGS}'/>")
        waiting = {part for part in waiting if part not in request}
    has(lamp.get(THINGS, "<getSubscriptions xmlns='urn:nfi:iot:swu:1.0'/>"), "lamp.bin")
    has(owner.get(THINGS, FERRIES), "id='ferry'")


def mqtt(bench: Bench) -> None:
    away, sender = Mqtt(bench, "away"), Mqtt(bench, "sender")
    assert away.session_present and sender.session_present
    assert {away.message() for _ in range(3)} == {("plant/1/temp", "21"), ("plant/2/temp", "22"), ("jobs/1", "job")}
    for topic in ("plant/3/temp", "jobs/2"):
        Mqtt(bench, "other").publish(topic, "new")
        assert away.message() == (topic, "new")
    assert Mqtt(bench, "mourner").message() == ("wills/sender", "gone")
    assert Mqtt(bench, "farmer").subscribe("forecast").message() == ("forecast", "rain")
    for number in range(SLEEPERS):
        assert Mqtt(bench, f"sleeper-{number}").message() == ("firmware", FIRMWARE)

    # The repeat of a publish that was not released is not delivered again.
    sender.publish("orders", "received", 2)
    sender.send(Mqtt.PUBREL, b"\0\7")
    assert sender.expect(Mqtt.PUBCOMP)[2:3] < b"\x80"
    sender.publish("orders", "next", 2)
    exact = Mqtt(bench, "exact")
    exact.expect(Mqtt.PUBREL)
    assert [exact.message()[1] for _ in range(3)] == ["sent", "received", "next"]


def gateways(bench: Bench) -> None:
    calls = []

    class Receiver(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            calls.append((self.headers, self.rfile.read(int(self.headers["content-length"]))))
            self.send_response_only(204)
            self.end_headers()

    receiver = bench.enter_context(HTTPServer((HOST, WEBHOOK_PORT), Receiver))
    assert api("GET", "/topics/alarms", token=NOTES["token"]) == "first"
    api("PUT", "/topics/alarms", "second", NOTES["token"])
    receiver.timeout = PATIENCE
    receiver.handle_request()
    ((headers, body),) = calls
    key = base64.b64decode(NOTES["webhook"].removeprefix("whsec_"))
    signature = hmac.digest(key, f"{headers['webhook-id']}.{headers['webhook-timestamp']}.".encode() + body, "sha256")
    assert b"second" in body and headers["webhook-signature"] == f"v1,{base64.b64encode(signature).decode()}"


def check_clients_find_all_that_was_stored(bench: Bench) -> None:
    node = start(bench, 30)
    bots = Component(bench)
    accounts(node, bots)
    what_never_expires(node)
    nodes(node, bots)
    rooms(node)
    things(node)
    mqtt(bench)
    gateways(bench)
    for area in STORED_AREAS:
        area.find_lasting(node, NOTES)
        area.find_soon(node, NOTES)


def check_years_later_only_what_expires_is_gone(bench: Bench) -> None:
    node = start(bench, 3 * 365 * 86400)
    what_never_expires(node)
    assert not token_logs_in(node)
    juliet = Xmpp(node).log_in("juliet")
    until(lambda: "<item " not in items(juliet, "fresh") and "ferry" not in juliet.get(THINGS, FERRIES))
    assert Mqtt(bench, "curious-too").subscribe("wills/late").message() == ("wills/late", "gone")
    assert not Mqtt(bench, "away").session_present
    for area in STORED_AREAS:
        area.find_lasting(node, NOTES)
        area.find_years_later(node, NOTES)


def missing(file: str, present: Metrics) -> Metrics:
    """What this file of any release has, and `present` has not."""
    released: Metrics = {}
    for path in HERE.glob(f"*/{file}"):
        for name, *words in map(str.split, path.read_text().splitlines()):
            # The program's version is the one value that a release changes.
            released.setdefault(name, set()).update(word for word in words if name != "heronry_build_info" or "=" not in word)
    return {name: facts - present[name] for name, facts in released.items() if facts - present[name]}


def check_every_metric_is_there_with_its_labels(bench: Bench) -> None:
    # Some are served only by a cluster, or when something is wrong.
    undeclared = missing("metrics-declared.txt", declared((ROOT / "docs/reference/metrics.md").read_text()))
    assert not undeclared, undeclared
    # The same use, for gauges and histograms come with their first value.
    node, _ = fill(bench)
    try:
        until(lambda: not missing("metrics.txt", metrics(node)))
    except AssertionError as error:
        raise AssertionError(missing("metrics.txt", metrics(node))) from error


if __name__ == "__main__":
    isolate()
    run(globals())
