"""record.py --heronry PROGRAM: records what the users of a release have, in the folder of its commit.

PROGRAM is the broker of the commit in tools/released.txt, which tools/released.sh builds; tools/venv.sh prints the
interpreter for this script. The broker is killed at work, so that the rows of unfinished jobs are there, too. That is a
matter of luck: record again, with `--only data`, until the test `the_data_directory_has_a_row_of_every_table` passes.
"""

import base64
import gzip
import hashlib
import json
import re
import shutil
import signal
import subprocess
import tarfile
import time

from areas import devices, operations, payloads, records, tenants, trust
from clients import (
    API_PORT, COMPONENT_PORT, HERE, HOST, LAST_RELEASE, MQTT_PORT, PASSWORD, PLANT, PROTOCOL, PUBSUB, ROOM, SECRETS,
    THINGS, WEBHOOK_PORT,
    Bench, Component, Metrics, Mqtt, Node, Notes, Xmpp,
    api, attribute, backing_up, command, declared, file_of, form, has, isolate, metrics, pubsub, reached, released_page, run,
    silence_dns, until,
)  # fmt: skip
from compare import FILES

SETTINGS = [
    f"domains=localhost,{PLANT}",
    "auth.admins=admin@localhost",
    "registration.invitations=admins",
    "registration.signed=true",
    "things.generations=xep,nfi",
    "things.profiles=home-assistant",
    "trust.enabled=true",
    "federation.enabled=true",
    f"federation.listen={HOST}:5269",
    "limits.federation.queue_timeout=1h",
    f"component.listen={HOST}:{COMPONENT_PORT}",
    "component.delegations=bots.localhost=urn:example:weather",
    f"gateway.mqtt.listen={HOST}:{MQTT_PORT}",
    f"gateway.http.listen={HOST}:{API_PORT}",
    f"gateway.callbacks.allow={HOST}",
    "limits.upload.quota_files=1",
    "limits.pubsub.topics_per_account_max=1000",
    "limits.rate.enabled=false",
    f"peer.listen={HOST}:5306",
]
# With them, deleting a node and delivering a message take many batches.
SLOW = ["limits.pubsub.leftover_rows=1", "limits.pubsub.follower_rows=3"]
ACCOUNTS = "admin juliet romeo nurse tybalt paris mercutio benvolio lamp owner guest app sleeper friar rosaline"
ITEM = "<item><v xmlns='urn:example'/></item>"
AREA = "minLat='0' maxLat='9' minLon='0' maxLon='9'"
SLEEPERS, FIRMWARE = 60, "0" * 10_000
# Of a client that wants to hear of the node urn:example:mood (XEP-0115 §5.1).
FEATURES = "<identity category='client' type='pc'/><feature var='urn:example:mood+notify'/>"
VERSION = base64.b64encode(hashlib.sha1(b"client/pc//<urn:example:mood+notify<").digest()).decode()
CAPABILITIES = f"<c xmlns='{PROTOCOL}/caps' hash='sha-1' node='urn:example:client' ver='{VERSION}'/>"
# Its length, two octets, and its checksum.
TEDS = base64.b64encode(bytes([0, 0, 0, 4, 1, 2, 0xFF, 0xF8])).decode()
# Each needs those before it.
AREAS = [tenants, devices, trust, records, operations, payloads]


def tell_capabilities(client: Xmpp, sender: str = "") -> None:
    question = client.hear("<iq ", VERSION)
    addresses = f"to='{attribute(question, 'from')}'" + (f" from='{sender}'" if sender else "")
    answer = f"<query xmlns='{PROTOCOL}/disco#info' node='urn:example:client#{VERSION}'>{FEATURES}</query>"
    client.send(f"<iq type='result' id='{attribute(question, 'id')}' {addresses}>{answer}</iq>")


def accounts(node: Node, notes: Notes) -> None:
    admin = Xmpp(node).log_in("admin")
    admin.command("localhost", f"{PROTOCOL}/admin#set-motd", {"motd": "The ball is tonight"})
    admin.command("localhost", f"{PROTOCOL}/admin#edit-blacklist", {"blacklistjids": "paris@localhost"})
    invited = admin.command("localhost", "urn:xmpp:invite#create-account", {"username": "peter"})
    notes["invitation"] = re.findall(r"preauth=([\w.~-]+)", invited)[0]
    # Its form is never filled in.
    admin.command("localhost", f"{PROTOCOL}/admin#add-user")
    node.command("user", "disable", "tybalt@localhost")
    node.command("key", "add", "factory", "--quota", "5")
    node.command("ban", "add", "192.0.2.0/24")

    juliet, romeo = Xmpp(node).available("juliet"), Xmpp(node).available("romeo")
    juliet.set("", "<query xmlns='jabber:iq:roster'><item jid='romeo@localhost'><group>Verona</group></item></query>")
    for one, other in ((juliet, romeo), (romeo, juliet)):
        one.send(f"<presence type='subscribe' to='{other.jid.split('/')[0]}'/>")
        other.hear("type='subscribe'")
        other.send(f"<presence type='subscribed' to='{one.jid.split('/')[0]}'/>")
        one.hear("<presence ", f"from='{other.jid}'")
    romeo.send("<presence type='subscribe' to='nurse@localhost'/>")
    juliet.set("", "<query xmlns='jabber:iq:private'><note xmlns='urn:example'>kept</note></query>")
    juliet.set("", "<vCard xmlns='vcard-temp'><FN>Juliet Capulet</FN></vCard>")
    juliet.set("", "<block xmlns='urn:xmpp:blocking'><item jid='tybalt@localhost'/></block>")
    juliet.set("", "<prefs xmlns='urn:xmpp:mam:2' default='always'><never><jid>nurse@localhost</jid></never></prefs>")
    romeo.chat("juliet@localhost", "archived")
    juliet.hear("archived")
    for number in range(3):
        juliet.chat("nurse@localhost", f"stored {number}")
    romeo.send("<presence type='unavailable'><status>banished</status></presence>")
    romeo.leave()

    slot = juliet.get("upload.localhost", "<request xmlns='urn:xmpp:http:upload:0' filename='a.txt' size='4'/>")
    put, notes["file"] = (re.findall(f"<{method} url='(.*?)'", slot)[0] for method in ("put", "get"))
    assert node.http("upload.listen", "PUT", put.replace("&amp;", "&"), b"file").status == 201
    request = "<request-token xmlns='urn:xmpp:fast:0' mechanism='HT-SHA-256-NONE'/>"
    notes["fast"] = attribute(Xmpp(node).enter_at_once("PLAIN", f"\0juliet\0{PASSWORD}".encode(), request), "token")

    # The app server does not answer.
    app, sleeper = Xmpp(node).available("app"), Xmpp(node).log_in("sleeper")
    sleeper.set("", "<enable xmlns='urn:xmpp:push:0' jid='bots.localhost' node='phone'/>")
    sleeper.leave()
    app.chat("sleeper@localhost", "wake up")
    app.chat("someone@elsewhere.example", "abroad")

    mercutio = Xmpp(node).available("mercutio")
    mercutio.send("<enable xmlns='urn:xmpp:sm:3' resume='true'/>")
    notes["stream"] = attribute(mercutio.hear("<enabled"), "id")
    mercutio.socket.close()
    until(lambda: " connected" not in node.command("session", "list", "mercutio@localhost"))
    juliet.chat(mercutio.jid, "queued")


def nodes(node: Node, bots: Component) -> None:
    juliet, romeo = Xmpp(node).available("juliet"), Xmpp(node).available("romeo")
    juliet.create("site", {"pubsub#node_type": "collection"})
    juliet.create("floor", {"pubsub#node_type": "collection", "pubsub#collection": "site"})
    juliet.create("sensors", {"pubsub#collection": "floor", "pubsub#title": "Readings", "heronry#tags": "indoor"})
    juliet.create("mean", {"heronry#aggregate": "mean", "heronry#aggregate_field": "celsius"})
    juliet.create("stove", {"pubsub#collection": "mean"})
    juliet.create("private", {"pubsub#access_model": "authorize"})
    juliet.create("friends", {"pubsub#access_model": "presence"})
    juliet.create("fresh", {"pubsub#item_expire": 86400})
    affiliation = (
        "<affiliations node='sensors'><affiliation jid='romeo@localhost' affiliation='publisher'/></affiliations>"
    )
    juliet.set(PUBSUB, f"<pubsub xmlns='{PROTOCOL}/pubsub#owner'>{affiliation}</pubsub>")
    romeo.subscribe("site", {"pubsub#subscription_type": "items", "pubsub#subscription_depth": "all"})
    romeo.subscribe("friends")
    romeo.subscribe("fresh", {"pubsub#expire": time.strftime("%FT%TZ", time.gmtime(time.time() + 86400))})
    has(romeo.subscribe("private"), "pending")
    friar = Xmpp(node).available("friar")
    friar.subscribe("sensors", {"pubsub#digest": 1, "pubsub#digest_frequency": 3_600_000})
    friar.subscribe("stove", {"pubsub#show-values": "chat"})
    friar.pubsub("<subscribe jid='friar@localhost'/>")
    for bot in ("one@bots.localhost", "two@bots.localhost"):
        bots.pubsub(f"<subscribe node='sensors' jid='{bot}'/>", sender=bot)
    for value in (20, 21, 22):
        juliet.publish("sensors", value)
    for value in (10, 20):
        juliet.publish("stove", value)
    juliet.publish("fresh", 1)
    romeo.hear("celsius='22'")

    juliet.create("urn:example:mood", {"pubsub#access_model": "open"}, to="")
    juliet.publish("urn:example:mood", 37, to="")
    benvolio = Xmpp(node).available("benvolio", CAPABILITIES)
    tell_capabilities(benvolio)
    benvolio.settled().send("<presence to='juliet@localhost'/>")
    benvolio.hear("celsius='37'")
    bots.send("<presence type='subscribe' from='one@bots.localhost' to='juliet@localhost'/>")
    juliet.hear("type='subscribe'", "one@bots.localhost")
    juliet.send("<presence type='subscribed' to='one@bots.localhost'/>")
    bots.hear("type='subscribed'")
    bots.send(f"<presence from='one@bots.localhost/a' to='juliet@localhost'>{CAPABILITIES}</presence>")
    juliet.hear("from='one@bots.localhost/a'")
    question = bots.hear("urn:xmpp:delegation:2::urn:example:weather")
    answer = f"<query xmlns='{PROTOCOL}/disco#info'><feature var='urn:example:forecast'/></query>"
    bots.send(f"<iq type='result' id='{attribute(question, 'id')}' from='bots.localhost' to='localhost'>{answer}</iq>")


def rooms(node: Node, bots: Component) -> None:
    juliet, romeo = Xmpp(node).available("juliet"), Xmpp(node).available("romeo")
    juliet.enter("Jule")
    config = {"muc#roomconfig_persistentroom": 1, "muc#roomconfig_roomname": "Hall", "muc#roomconfig_publicroom": 1}
    juliet.set(ROOM, f"<query xmlns='{PROTOCOL}/muc#owner'>{form(config)}</query>")
    juliet.set(ROOM, f"<query xmlns='{PROTOCOL}/muc#admin'><item jid='guest@localhost' affiliation='outcast'/></query>")
    juliet.set(ROOM, "<vCard xmlns='vcard-temp'><PHOTO><TYPE>image/png</TYPE><BINVAL>YWJj</BINVAL></PHOTO></vCard>")
    registration = {"FORM_TYPE": f"{PROTOCOL}/muc#register", "muc#register_roomnick": "Pilgrim"}
    romeo.set(ROOM, f"<query xmlns='jabber:iq:register'>{form(registration)}</query>")
    juliet.command(ROOM, "urn:xmpp:hats:commands:create", {"hats#title": "Dancer", "hats#uri": "urn:example:dancer"})
    juliet.command(
        ROOM, "urn:xmpp:hats:commands:assign", {"hats#jid": "romeo@localhost", "hats#uri": "urn:example:dancer"}
    )
    romeo.enter("Pilgrim")
    bots.send(f"<presence from='one@bots.localhost/a' to='{ROOM}/Bot'><x xmlns='{PROTOCOL}/muc'/></presence>")
    juliet.hear(f"from='{ROOM}/Bot'")
    juliet.send(f"<message to='{ROOM}' type='groupchat'><subject>Masks</subject></message>")
    juliet.chat(ROOM, "welcome", "groupchat")
    bots.hear("welcome")


def things(node: Node, notes: Notes) -> None:
    lamp, owner, guest = (Xmpp(node).available(name) for name in ("lamp", "owner", "guest"))
    tags = "<str name='SN' value='7'/><str name='KEY' value='4857402340298342'/>"
    lamp.set(THINGS, f"<register xmlns='urn:xmpp:iot:discovery'>{tags}</register>")
    owner.set(THINGS, f"<mine xmlns='urn:xmpp:iot:discovery'>{tags}</mine>")
    lamp.set(THINGS, "<bridge xmlns='urn:heronry:things:0' generation='xep'/>")
    lamp.set(THINGS, f"<teds xmlns='urn:heronry:things:0' type='1'>{TEDS}</teds>")
    field = "<numeric name='Temperature' value='12.3' unit='C' momentary='true'/>"
    values = f"<node nodeId=''><timestamp value='2026-01-02T15:22:33Z'>{field}</timestamp></node>"
    lamp.send(f"<message to='{THINGS}'><fields xmlns='urn:xmpp:iot:sensordata' seqnr='0'>{values}</fields></message>")
    lamp.get(THINGS, "<isFriend xmlns='urn:xmpp:iot:provisioning' jid='guest@localhost'/>")
    lamp.set(THINGS, "<subscribe xmlns='urn:nfi:iot:swu:1.0' fileName='lamp.bin'/>")
    package = "fileName='lamp.bin' url='https://example.org/lamp.bin' signature='c2ln' bytes='1024'"
    Xmpp(node).log_in("admin").set(THINGS, f"<publishPackage xmlns='urn:heronry:things:0' {package}/>")
    guest.set(THINGS, f"<subscribe xmlns='urn:nfi:iot:geo:1.0' id='bay' ttl='86400' {AREA}/>")
    lamp.set(THINGS, "<publish xmlns='urn:nfi:iot:geo:1.0' id='ferry' lat='1' lon='2' ttl='86400'/>")
    guest.get(THINGS, "<search xmlns='urn:nfi:iot:disco:1.0' distributed='true'/>")
    lamp.leave()
    rule = "jid='lamp@localhost' remoteJid='friar@localhost' result='true' range='Caller'"
    owner.set(THINGS, f"<isFriendRule xmlns='urn:heronry:things:rules:0' {rule}/>")
    wait = "<wait xmlns='urn:heronry:things:0' seconds='86400'/>"
    owner.set(f"lamp@{THINGS}", f"<set xmlns='urn:nfi:iot:ctr:1.0'><b n='On' v='true'/>{wait}</set>")

    key = str(node.bench.directory / "guest.key")
    make = f"openssl req -x509 -newkey rsa:2048 -nodes -keyout {key} -subj /CN=guest -days 36500 -outform der"
    notes["certificate"] = base64.b64encode(
        subprocess.run(make.split(), capture_output=True, check=True).stdout
    ).decode()
    asked = guest.get(THINGS, f"<getToken xmlns='urn:xmpp:iot:provisioning'>{notes['certificate']}</getToken>")
    challenge = base64.b64decode(re.findall(">([^<]+)</getTokenChallenge>", asked)[0])
    decrypt = f"openssl pkeyutl -decrypt -inkey {key} -pkeyopt rsa_padding_mode:oaep"
    secret = base64.b64encode(subprocess.check_output(decrypt.split(), input=challenge)).decode()
    response = f"xmlns='urn:xmpp:iot:provisioning' seqnr='{attribute(asked, 'seqnr')}'>{secret}"
    notes["thing"] = attribute(
        guest.get(THINGS, f"<getTokenChallengeResponse {response}</getTokenChallengeResponse>"), "token"
    )


def mqtt(bench: Bench) -> None:
    Mqtt(bench, "away").subscribe("plant/+/temp").subscribe("$share/workers/jobs/#").leave()
    Mqtt(bench, "mourner").subscribe("wills/#").leave()
    Mqtt(bench, "exact").subscribe("orders", 2).leave()
    sender = Mqtt(bench, "sender", will="wills/sender")
    sender.publish("plant/1/temp", "21", retain=True, properties=b"\x26\0\4unit\0\1C")
    sender.publish("plant/2/temp", "22")
    sender.publish("jobs/1", "job")
    sender.publish("forecast", "rain", retain=True, properties=b"\2" + (86400).to_bytes(4))
    Mqtt(bench, "late", will="wills/late", delay=86400).leave(with_will=True)

    # QoS 2 in each state: a delivery that is released, one that is sent, and a publish that is not released.
    for order in ("released", "sent"):
        sender.publish("orders", order, 2)
        sender.send(Mqtt.PUBREL, b"\0\7")
        sender.expect(Mqtt.PUBCOMP)
    exact = Mqtt(bench, "exact")
    assert exact.message() == ("orders", "released")
    released = exact.identifier
    assert exact.message() == ("orders", "sent")
    exact.send(Mqtt.PUBREC, released)
    exact.expect(Mqtt.PUBREL)
    exact.leave()
    sender.publish("orders", "received", 2)


def gateways(notes: Notes) -> None:
    notes["token"] = api("POST", "/tokens", {"label": "dashboard", "expires_in": 86400})["token"]
    api("PUT", "/topics/alarms", "first")
    notes["webhook"] = api("PUT", "/webhooks/plant", {"url": f"http://{HOST}:{WEBHOOK_PORT}/", "topics": ["alarms"]})[
        "secret"
    ]


def fill(bench: Bench) -> tuple[Node, Notes]:
    """Starts a broker from a backup, makes a promoted standby of it, uses all that it stores, and splits its shards."""
    silence_dns(bench)
    first = Node(bench, 2)
    (bench.directory / "accounts.csv").write_text(
        "jid,password\n" + "".join(f"{name}@localhost,{PASSWORD}\n" for name in ACCOUNTS.split())
    )
    first.start().ready().command("user", "import", f"{bench.directory}/accounts.csv")
    first.command("backup", f"{bench.directory}/single")
    first.kill()
    node = Node(bench, 0, *SETTINGS, *SECRETS, *SLOW).start().ready()
    node.command("restore", f"{bench.directory}/single")
    node.kill()
    with backing_up(bench) as backup:
        reached(node.start().ready())
        node.kill()
        shutil.rmtree(node.data)
        node.start().ready().command("restore", backup, "--follow")
        node.command("cluster", "promote")
        # RocksDB writes its log into table files when it opens.
        node.kill()
        node.start().ready()
    bots = Component(bench)
    notes: Notes = {}
    accounts(node, notes)
    nodes(node, bots)
    rooms(node, bots)
    things(node, notes)
    mqtt(bench)
    gateways(notes)
    for area in AREAS:
        area.store(node, notes)
    node.command("cluster", "split", "--shards=4")
    records.store_after_split(node)
    return node, notes


def about_to_be_disowned(node: Node, name: str) -> tuple[Xmpp, str]:
    """A thing, and the consent that its owner waits for. The owner's answer then waits for all shards."""
    node.command("user", "add", f"{name}@{PLANT}", f"--password={PASSWORD}")
    thing, owner = Xmpp(node, PLANT).available(name), Xmpp(node, PLANT).available("ann")
    registry, tags = f"things.{PLANT}", f"<str name='KEY' value='the-key-of-{name}'/>"
    thing.set(registry, f"<register xmlns='urn:xmpp:iot:discovery'>{tags}</register>")
    owner.set(registry, f"<mine xmlns='urn:xmpp:iot:discovery'>{tags}</mine>")
    thing.send(f"<iq type='result' id='{attribute(thing.hear('<claimed'), 'id')}' to='{registry}'/>")
    owner.send(owner.request("set", registry, f"<disown xmlns='urn:xmpp:iot:discovery' jid='{name}@{PLANT}'/>"))
    return thing, f"<iq type='result' id='{attribute(thing.hear('<disowned'), 'id')}' to='{registry}'/>"


def kill_at_work(node: Node) -> None:
    """Kills the broker in the middle of jobs that take many batches, while a second edge hangs and confirms nothing."""
    bench = node.bench
    edge = Node(bench, 1, "roles=edge", f"peer.listen={HOST}:5316", f"peer.seeds={HOST}:5306").start().ready()
    juliet, rosaline, admin = (Xmpp(node).log_in(name) for name in ("juliet", "rosaline", "admin"))
    juliet.create("busy")
    juliet.create("doomed", {"pubsub#max_items": 1000})
    juliet.set_all(PUBSUB, [pubsub(f"<publish node='doomed'>{ITEM}</publish>")] * 200)
    rosaline.set_all(PUBSUB, [pubsub(f"<create node='hers/{number}'/>") for number in range(500)])
    for number in range(SLEEPERS):
        Mqtt(bench, f"sleeper-{number}").subscribe("firmware").leave()
    # Their accounts are in several shards.
    for name in ("romeo", "app", "benvolio", "friar"):
        Xmpp(edge).available(name).subscribe("busy")
    publisher, ferry, sender = Xmpp(node).log_in("juliet"), Xmpp(node).log_in("guest"), Mqtt(bench, "firmware")
    leavers = [Xmpp(node).available(name) for name in ("romeo", "juliet") * 6]
    for leaver in leavers:
        leaver.send("".join(f"<presence to='{name}@localhost'/>" for name in ("app", "benvolio", "friar")))
        leaver.settled()
    dying = [Mqtt(bench, f"dying-{number}", "benvolio", will=f"last/{number}") for number in range(8)]
    carts, app = [about_to_be_disowned(node, f"cart-{number}") for number in range(6)], Xmpp(node).available("app")
    juliet.enter("Jule")
    sender.publish("firmware", FIRMWARE)
    reached(node)
    edge.process.send_signal(signal.SIGSTOP)
    juliet.set(PUBSUB, f"<pubsub xmlns='{PROTOCOL}/pubsub#owner'><delete node='doomed'/></pubsub>")

    # These begin at the same moment.
    node.process.send_signal(signal.SIGSTOP)
    removal = command(f"{PROTOCOL}/admin#delete-user", {"accountjids": "rosaline@localhost"})
    admin.send(admin.request("set", "localhost", removal))
    for number in range(100):
        position = f"<publish xmlns='urn:nfi:iot:geo:1.0' id='{number}' lat='3' lon='4' ttl='60'/>"
        ferry.send(ferry.request("set", THINGS, position))
        juliet.send(f"<message to='{ROOM}' type='groupchat'><body>dance</body></message>")
        publisher.send(publisher.request("set", PUBSUB, pubsub(f"<publish node='busy'>{ITEM}</publish>")))
    for number in range(4):
        sender.offer("firmware", FIRMWARE, identifier=number + 10)
    node.process.send_signal(signal.SIGCONT)
    juliet.hear("<body>dance<")

    # These take only a batch or two.
    node.process.send_signal(signal.SIGSTOP)
    for client in dying:
        client.send(0xE0, b"\4")
    for cart, consent in carts:
        cart.send(consent)
    for leaver in leavers:
        leaver.send("</stream:stream>")
    node.process.send_signal(signal.SIGCONT)
    app.hear("type='unavailable'")
    node.kill()


def lines(found: Metrics) -> str:
    return "".join(f"{name} {' '.join(sorted(facts))}\n" for name, facts in sorted(found.items()))


def check_interfaces(bench: Bench) -> None:
    folder = HERE / LAST_RELEASE
    folder.mkdir(exist_ok=True)
    for interface, name in FILES.items():
        (folder / name).write_bytes(gzip.compress(interface.describe(bench).encode(), mtime=0))


def check_data(bench: Bench) -> None:
    folder = HERE / LAST_RELEASE
    folder.mkdir(exist_ok=True)
    node, notes = fill(bench)
    served = metrics(node)
    kill_at_work(node)
    (folder / "notes.json").write_text(json.dumps(notes | {"time": int(time.time())}, indent=2) + "\n")
    with tarfile.open(folder / "data.tar.gz", "w:gz") as archive:
        archive.add(node.data, "data", filter=lambda file: None if "/LOG" in file.name else file)
    with tarfile.open(folder / "backup.tar.gz", "w:gz") as archive:
        archive.add(bench.directory / "backup", "backup")
    del bench.environment["HERONRY_BACKUP__KEY_FILE"]
    shown = Node(bench, 0, *SETTINGS, *SECRETS).command("config", "show").replace(str(node.data), "heronry-data")
    (folder / "heronry.toml").write_text("".join(f"{line}\n" for line in shown.splitlines() if line and line[0] != "#"))
    (folder / "metrics.txt").write_text(lines(served))
    (folder / "metrics-declared.txt").write_text(lines(declared(released_page("metrics"))))
    source = file_of(LAST_RELEASE, "broker/engine/src/tables/mod.rs")
    tables = sorted((int(number), name) for name, number in re.findall(r"^    (\w+) = (\d+),$", source, re.MULTILINE))
    (folder / "tables.txt").write_text("".join(f"{number} {name}\n" for number, name in tables))


if __name__ == "__main__":
    isolate()
    run(globals())
