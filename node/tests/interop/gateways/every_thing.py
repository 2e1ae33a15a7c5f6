"""Things of each protocol with owners of each: slixmpp, mosquitto's clients, libcoap and curl."""

import asyncio
import json
import subprocess
from asyncio import to_thread
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from aiocoap import CHANGED, GET, POST, Context, Message
from aiocoap.resource import Site
from bench import PASSWORD, PATIENCE, Bench, Node, Pod, run, until, xmpp
from coap_clients import PORT as COAP_PORT
from coap_clients import Udp, libcoap, login
from coap_lwm2m import Value
from curl import PORT, Api
from slixmpp.exceptions import IqError
from things import SERVICE, answer, ask, inbox, take

REGISTRY, DATA, CONTROL = (f"urn:xmpp:iot:{name}" for name in ["discovery", "sensordata", "control"])
TAGS = {"SN": "1042", "KEY": "7f3a9c1e55d2"}
ROMEO = "/v1/things/romeo"


class RefusedError(Exception):
    """A request has failed with this HTTP status, or with what it is in another protocol."""


def broker(bench: Bench, *settings: str) -> Node:
    ports = {"http": PORT, "coap": COAP_PORT, "mqtt": 1883}
    return bench.single(*(f"gateway.{name}.listen={bench.host}:{port}" for name, port in ports.items()), *settings)


class Json:
    """An account that is a lamp or an owner, in a protocol that has `call` and `event`."""

    def __init__(self, node: Node, name: str) -> None:
        self.node, self.bench, self.name = node, node.bench, name

    def call(self, method: str, path: str, body: dict | None = None) -> Any:
        raise NotImplementedError

    def event(self) -> Any:
        raise NotImplementedError

    async def start(self) -> None:
        pass

    async def register(self) -> None:
        await to_thread(self.call, "POST", "things/register", {"tags": {"KEY": self.name}})
        await to_thread(self.call, "POST", "things/report", {"On": False})

    async def owner(self) -> str:
        return (await to_thread(self.event))["owner"]

    async def obey(self) -> None:
        while (request := await to_thread(self.event))["event"] != "set":
            pass
        await to_thread(self.call, "POST", "things/report", request["values"])
        await to_thread(self.call, "POST", "things/answer", {"id": request["id"]})

    async def claim(self, lamp: str) -> None:
        await to_thread(self.call, "POST", "things/claim", {"tags": {"KEY": lamp}})

    async def read(self, lamp: str) -> bool:
        (field,) = (await to_thread(self.call, "GET", f"things/{lamp}"))["fields"]
        return field["value"]

    async def switch_on(self, lamp: str) -> None:
        await to_thread(self.call, "PATCH", f"things/{lamp}", {"On": True})


class Http(Json):
    def call(self, method: str, path: str, body: dict | None = None) -> Any:
        done = Api(self.bench).as_user(self.name).attempt(method, f"/v1/{path}", body)
        if done.status >= 300:
            raise RefusedError(done.status)
        return done.json() if done.body else None

    def event(self) -> Any:
        (event,) = self.call("POST", "things/events?wait=30")["events"]
        return event


class Coap(Json):
    observer: subprocess.Popen | None = None

    def uri(self, path: str) -> str:
        return f"coap://{self.bench.host}/{path}?{login(self.name)}"

    def call(self, method: str, path: str, body: dict | None = None) -> Any:
        printed = libcoap("-m", method.lower(), *(["-e", json.dumps(body)] if body else []), self.uri(path))
        if printed[:1].isdigit():
            raise RefusedError(int(printed[:4].replace(".", "")))
        return json.loads(printed or "null")

    def event(self) -> Any:
        command = ["coap-client-notls", "-v0", "-w", "-s", str(PATIENCE), self.uri("things/events")]
        self.observer = self.observer or self.bench.spawn(command, stdout=subprocess.PIPE)
        return json.loads(next(line for line in self.observer.stdout if line.strip()))


class Mqtt(Json):
    def flags(self) -> list[str]:
        return ["-h", self.bench.host, "-u", self.name, "-P", PASSWORD, "-q", "1"]

    def call(self, method: str, path: str, body: dict | None = None) -> Any:
        subprocess.run(["mosquitto_pub", *self.flags(), "-t", f"${path}", "-m", json.dumps(body)], check=True)

    async def start(self) -> None:
        command = ["mosquitto_sub", *self.flags(), "-W", str(PATIENCE), "-t", "$things/events"]
        self.subscriber = self.bench.spawn(command, stdout=subprocess.PIPE)

    def event(self) -> Any:
        return next(event for event in map(json.loads, self.subscriber.stdout) if event["event"] != "registered")


class MqttOwner(Mqtt):
    """It reads and controls by the shadow, which has what the thing has reported."""

    async def start(self) -> None:
        pass

    async def ask(self, topic: str, answers: str, body: dict) -> Any:
        command = ["mosquitto_rr", *self.flags(), "-W", str(PATIENCE), "-t", topic, "-e", answers, "-m", json.dumps(body)]
        return json.loads(await to_thread(subprocess.check_output, command))

    async def shadow(self, lamp: str, action: str, body: dict) -> Any:
        topic = f"$aws/things/{lamp}/shadow/{action}"
        answer = await self.ask(topic, f"{topic}/{'accepted' if self.name == 'juliet' else 'rejected'}", body)
        if "code" in answer:
            raise RefusedError(answer["code"])
        return answer["state"]

    async def claim(self, lamp: str) -> None:
        event = await self.ask("$things/claim", "$things/events", {"tags": {"KEY": lamp}})
        if "no unclaimed thing" in event.get("error", ""):
            raise RefusedError(404)
        assert event == {"event": "owned", "thing": f"{lamp}@localhost"}, event

    async def read(self, lamp: str) -> bool:
        return (await self.shadow(lamp, "get", {}))["reported"]["On"]

    async def switch_on(self, lamp: str) -> None:
        await self.shadow(lamp, "update", {"state": {"desired": {"On": True}}})


class Xmpp(Json):
    async def start(self) -> None:
        self.client, self.is_on = await xmpp(self.node, self.name), "false"
        self.claims, self.sets = (inbox(self.client, "iq", tag) for tag in [f"{{{REGISTRY}}}claimed", f"{{{CONTROL}}}set"])
        self.readouts = inbox(self.client, "message", f"{{{DATA}}}fields")

    async def ask(self, type_: str, to: str, xml: str) -> None:
        try:
            await ask(self.client, type_, to, xml)
        except IqError as error:
            raise RefusedError({"forbidden": 403, "item-not-found": 404}[error.condition]) from error

    async def register(self) -> None:
        self.reading = asyncio.create_task(self.be_read(inbox(self.client, "iq", f"{{{DATA}}}req")))
        await self.ask("set", SERVICE, f"<register xmlns='{REGISTRY}'><str name='KEY' value='{self.name}'/></register>")
        await self.ask("set", SERVICE, "<bridge xmlns='urn:heronry:things:0' generation='xep'/>")
        await self.report()

    def send_values(self, number: str) -> None:
        field = f"<boolean name='On' value='{self.is_on}' momentary='true'/>"
        values = f"<node nodeId=''><timestamp value='2026-01-02T03:04:05Z'>{field}</timestamp></node>"
        self.client.send_raw(f"<message to='{SERVICE}'><fields xmlns='{DATA}' seqnr='{number}' done='true'>{values}</fields></message>")

    async def report(self) -> None:
        """Returns when the twin has the value: the request follows it to the same shard."""
        self.send_values("0")
        await self.ask("get", f"{self.name}@{SERVICE}", "<state xmlns='urn:heronry:things:0'/>")

    async def be_read(self, requests: asyncio.Queue) -> None:
        while request := await requests.get():
            number = request.xml[0].get("seqnr")
            answer(request, f"<accepted xmlns='{DATA}' seqnr='{number}'/>")
            self.send_values(number)

    async def owner(self) -> str:
        return (await take(self.claims)).xml[0].get("jid")

    async def obey(self) -> None:
        request = await take(self.sets)
        self.is_on = request.xml[0][0].get("value")
        request.reply().send()
        await self.report()

    async def claim(self, lamp: str) -> None:
        await self.ask("set", SERVICE, f"<mine xmlns='{REGISTRY}'><str name='KEY' value='{lamp}'/></mine>")

    async def read(self, lamp: str) -> bool:
        await self.ask("get", f"{lamp}@{SERVICE}", f"<req xmlns='{DATA}' seqnr='1' momentary='true'/>")
        return (await take(self.readouts)).xml.find(f".//{{{DATA}}}boolean").get("value") == "true"

    async def switch_on(self, lamp: str) -> None:
        await self.ask("set", f"{lamp}@{SERVICE}", f"<set xmlns='{CONTROL}'><boolean name='On' value='true'/></set>")


def check_a_thing_of_each_protocol_obeys_an_owner_of_each_and_no_stranger(bench: Bench) -> None:
    node = broker(bench)

    async def pair(lamp: Json, owner: Json, stranger: Json) -> None:
        await to_thread(node.command, "user", "add", f"{lamp.name}@localhost", "--password", PASSWORD)
        await lamp.start()
        await lamp.register()
        await owner.claim(lamp.name)
        assert await lamp.owner() == "juliet@localhost"
        attempts = [attempt(lamp.name) for attempt in (stranger.claim, stranger.read, stranger.switch_on)]
        refusals = await asyncio.gather(*attempts, return_exceptions=True)
        assert [getattr(refusal, "args", None) for refusal in refusals] == [(404,), (403,), (403,)], (lamp.name, refusals)
        assert await owner.read(lamp.name) is False
        await asyncio.gather(owner.switch_on(lamp.name), lamp.obey())
        assert await owner.read(lamp.name) is True

    async def all_pairs() -> None:
        for owning in (Xmpp, MqttOwner, Coap, Http):
            owner, stranger = owning(node, "juliet"), owning(node, "romeo")
            await asyncio.gather(owner.start(), stranger.start())
            for being in (Xmpp, Mqtt, Coap, Http):
                await pair(being(node, f"{being.__name__}-of-{owning.__name__}".lower()), owner, stranger)

    asyncio.run(asyncio.wait_for(all_pairs(), 2 * PATIENCE))


def check_a_things_life_with_each_request_at_another_process(bench: Bench) -> None:
    secret = "gateway.secret=a secret of the check"
    node = broker(bench, secret, f"gateway.accept={bench.host}:5224")
    node.command("user", "add", "nurse@localhost", "--password", PASSWORD)
    Pod(bench, 1, secret, f"gateway.broker={bench.host}:5224", f"gateway.http.listen={bench.host}:{PORT + 1}").start().ready()
    juliet, nurse = Api(bench), Api(bench).as_user("nurse")
    here, there = (Api(bench, port=port).as_user("romeo") for port in (PORT, PORT + 1))
    calls = bench.enter_context(ThreadPoolExecutor())

    def events(api: Api, wait: int = 0) -> Any:
        return api(200, "POST", f"/v1/things/events?wait={wait}").json()["events"]

    here(403, "POST", "/v1/things/report", {"On": False})
    assert here(200, "POST", "/v1/things", {"tags": TAGS}).json() == {"claimed": False}
    juliet(404, "POST", "/v1/things/claim", {"tags": TAGS | {"SN": "1043"}})
    claim = {"code": "iotdisco:SN=1042;KEY=7f3a9c1e55d2", "public": True}
    assert juliet(200, "POST", "/v1/things/claim", claim).json() == {"jid": "romeo@localhost", "node": ""}
    assert (events(there), events(here)) == ([{"event": "claimed", "owner": "juliet@localhost"}], [])
    assert there(200, "POST", "/v1/things", {"tags": TAGS}).json() == {"claimed": True, "owner": "juliet@localhost"}
    assert [len(nurse(200, "GET", f"/v1/things?search=SN={sn}").json()["things"]) for sn in (1042, 7)] == [1, 0]

    here(204, "POST", "/v1/things/update", {"tags": {"V": 2}})
    assert juliet(200, "GET", "/v1/things").json()["things"][0]["tags"] == {"SN": "1042", "V": 2}

    there(204, "POST", "/v1/things/report", {"On": False, "Power": {"value": 8.5, "unit": "W"}})
    for status, report in [(400, b"ON"), (400, b'{"a":' * 9 + b"1" + b"}" * 9), (413, {"On": "x" * 40_000})]:
        here(status, "POST", "/v1/things/report", report)
    for status, error in [(204, {}), (400, {"error": "the bulb is broken"})]:
        call = calls.submit(juliet, status, "PATCH", ROMEO, {"On": True})
        (request,) = events(there, 30)
        assert request["values"] == {"On": True} and events(here) == [request]
        here(204, "POST", "/v1/things/answer", {"id": request["id"], **error})
        assert error.get("error", "").encode() in call.result().body and events(there) == []

    nurse(403, "GET", ROMEO)
    (question,) = juliet(200, "GET", "/v1/questions").json()["questions"]
    rule = {"action": question["action"], "who": question["who"], "allow": True, "names": ["Power"]}
    for api, status, change in [(nurse, 404, {}), (juliet, 400, {"name": "On"}), (juliet, 400, {"names": []}), (juliet, 204, {})]:
        api(status, "POST", f"{ROMEO}/rules", rule | change)
    assert juliet(200, "GET", f"{ROMEO}/rules").json() == {"rules": [rule | {"node": ""}]}
    assert [(field["value"], field["unit"]) for field in nurse(200, "GET", ROMEO).json()["fields"]] == [(8.5, "W")]

    stream = there.events("thing=true")
    juliet(204, "POST", f"{ROMEO}/rules", {"action": "control", "who": "*@localhost", "allow": True})
    call = calls.submit(nurse, 403, "PATCH", ROMEO, {"On": False})
    assert stream.next()["values"] == {"On": False}
    juliet(204, "DELETE", f"{ROMEO}/rules")
    assert events(here) == [] and call.result()

    (policy := bench.directory / "policy.toml").write_text('rule = [{who = "role:care", allow = "read", things = "*"}]')
    node.command("policy", "apply", str(policy))
    node.command("user", "set", "nurse", "--role", "care")
    rule = {"action": "read", "who": "role:care", "allow": False}
    juliet(204, "POST", f"{ROMEO}/rules", rule)
    standing = rule | {"allow": True, "except_who": [], "despite_owner": False}
    assert juliet(200, "GET", f"{ROMEO}/rules").json() == {"rules": [rule | {"node": ""}], "standing": [standing]}
    nurse(403, "GET", ROMEO)
    for api, status in [(nurse, 404), (juliet, 204), (juliet, 404)]:
        api(status, "DELETE", f"{ROMEO}/rules/read/role:care")
    nurse(200, "GET", ROMEO)

    nurse(404, "DELETE", ROMEO)
    juliet(204, "DELETE", ROMEO)
    assert stream.next() == {"type": "thing", "event": "disowned"} and events(here) == [{"event": "disowned"}]
    here(200, "POST", "/v1/things", {"tags": TAGS})
    assert events(there) == []
    here(204, "POST", "/v1/things/unregister")
    nurse(404, "POST", "/v1/things/claim", {"tags": TAGS})


def check_one_conditional_update_wins_over_http_and_coap(bench: Bench) -> None:
    node = broker(bench)
    lamp, owners, path = Coap(node, "romeo"), [Http(node, "juliet"), Coap(node, "juliet")], "things/romeo/state"
    asyncio.run(lamp.register())
    asyncio.run(owners[0].claim("romeo"))
    version = Api(bench)(200, "GET", f"/v1/{path}").json()["version"]

    def update(level: int) -> int:
        try:
            owners[level % 2].call("PATCH", path, {"state": {"desired": {"Level": level}}, "version": version})
        except RefusedError as refusal:
            return refusal.args[0]
        return 200

    statuses = list(bench.enter_context(ThreadPoolExecutor(10)).map(update, range(10)))
    assert sorted(statuses) == [200] + [409] * 9, statuses
    for party in (lamp, *owners):
        twin = party.call("GET", path)
        assert (twin["state"]["delta"], twin["version"]) == ({"Level": statuses.index(200)}, version + 1), twin
    assert lamp.call("GET", "things/events")["events"][-1]["values"] == twin["state"]["delta"]


def check_a_job_reaches_things_that_fetch_their_events(bench: Bench) -> None:
    node = broker(bench)
    lamps = [Http(node, "romeo"), Coap(node, "juliet")]
    for lamp in lamps:
        asyncio.run(lamp.register())
    node.command("rollout", "add", "v2", "--all", "--document", '{"version": 2}', "--rate", "6000")
    job = {"event": "job", "id": "v2", "document": {"version": 2}}
    for lamp in lamps:
        assert lamp.event() == job
        lamp.call("POST", "things/answer", {"job": "v2", "state": "running"})
    assert lamps[0].call("POST", "things/events")["events"] == [job]
    for lamp in lamps:
        lamp.call("POST", "things/answer", {"job": "v2", "state": "succeeded"})
    node.command("rollout", "wait", "v2")
    assert lamps[0].call("POST", "things/events")["events"] == []


def check_an_lwm2m_device_is_claimed_read_and_set(bench: Bench) -> None:
    node = broker(bench)
    node.command("user", "add", "nurse@localhost", "--password", PASSWORD)
    juliet, temperature, light = Api(bench), Value(b"21.5"), Value(b"0")

    def read() -> dict:
        return {field["name"]: field["value"] for field in juliet.attempt("GET", ROMEO).json().get("fields", [])}

    def own() -> None:
        juliet(404, "POST", "/v1/things/claim", {"tags": {"SN": "sensor", "CLASS": "LwM2M"}})
        juliet(200, "POST", "/v1/things/claim", {"tags": TAGS})
        until(lambda: read() == {"3303/0/5700": 21.5, "3311/0/5850": False})
        juliet.as_user("nurse")(403, "PATCH", ROMEO, {"3311/0/5850": True})
        juliet(400, "PATCH", ROMEO, {"3311/0/5850": True, "On": True})
        assert b"4.04" in juliet(400, "PATCH", ROMEO, {"9/0/0": 1}).body and light.payload == b"0"
        juliet(204, "PATCH", ROMEO, {"3311/0/5850": True})
        assert light.payload == b"1" and read()["3311/0/5850"] is True
        Udp(bench, login("nurse"))("4.04", GET, "ps/lwm2m/romeo/3303/0/5700")

    async def serve() -> None:
        site = Site()
        site.add_resource(["3303", "0", "5700"], temperature)
        site.add_resource(["3311", "0", "5850"], light)
        device = await Context.create_server_context(site, bind=(bench.host, 5690), transports=["simplesocketserver"])
        uri = f"coap://{bench.host}/rd?ep=sensor&{login('romeo')}"
        await device.request(Message(code=POST, uri=uri, payload=b"</3303/0>,</3311/0>")).response
        await to_thread(juliet.as_user("romeo"), 200, "POST", "/v1/things", {"tags": TAGS})
        await to_thread(own)
        assert (await temperature.render_put(Message(payload=b"22.5"))).code == CHANGED
        await to_thread(until, lambda: read()["3303/0/5700"] == 22.5)
        await to_thread(juliet, 204, "DELETE", ROMEO)
        await to_thread(until, lambda: temperature.observers == 0)
        await device.shutdown()

    asyncio.run(asyncio.wait_for(serve(), PATIENCE))


if __name__ == "__main__":
    run(globals())
