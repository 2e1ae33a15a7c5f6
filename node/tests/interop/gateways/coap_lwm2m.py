"""A device made with aiocoap registers by LwM2M, and is read, written and observed."""

import asyncio
import json
from typing import Any

from aiocoap import CHANGED, DELETE, GET, POST, Context, Message
from aiocoap.resource import ObservableResource, Site
from bench import PATIENCE, Bench, run, until, xmpp
from coap_clients import Udp, login, single


class Value(ObservableResource):
    def __init__(self, payload: bytes) -> None:
        super().__init__()
        self.payload, self.observers = payload, 0

    def update_observation_count(self, newcount: int) -> None:
        self.observers = newcount

    async def render_get(self, request: Message) -> Message:
        return Message(payload=self.payload, content_format=0)

    async def render_put(self, request: Message) -> Message:
        self.payload = request.payload
        self.updated_state()
        return Message(code=CHANGED)

    async def render_post(self, request: Message) -> Message:
        self.payload = b"executed"
        return Message(code=CHANGED)


def check_read_write_execute_and_observe(bench: Bench) -> None:
    node = single(bench, "gateway.coap.lwm2m.observe=/3303/0/5700", "gateway.coap.lwm2m.managers=romeo")
    reader = Udp(bench, login("romeo"))

    def value_of(path: str) -> bytes:
        reader.send(GET, f"ps/lwm2m/juliet/{path}")
        return reader.receive().payload

    async def published(path: str, payload: bytes) -> None:
        await asyncio.to_thread(until, lambda: value_of(path) == payload)

    async def manage() -> None:
        site, temperature, text = Site(), Value(b"21.5"), Value(b"")
        site.add_resource(["3303", "0", "5700"], temperature)
        site.add_resource(["3341", "0", "5527"], text)
        device = await Context.create_server_context(site, bind=(bench.host, 5690), transports=["simplesocketserver"])
        romeo = await xmpp(node, "romeo")
        results: asyncio.Queue[Any] = asyncio.Queue()
        romeo.add_event_handler("message", results.put_nowait)

        async def command(code: str, op: str, path: str = "/3341/0/5527", **fields: Any) -> Any:
            romeo.send_message(
                "juliet@localhost", json.dumps({"id": 7, "op": op, "path": path, **fields}), mtype="chat"
            )
            result = json.loads((await results.get())["body"])
            assert (result["id"], result["code"]) == (7, code), result
            return result

        early = asyncio.create_task(command("2.05", "read", "/3303/0/5700"))
        await asyncio.sleep(0)
        await romeo["xep_0199"].send_ping("localhost", timeout=PATIENCE)
        uri = f"coap://{bench.host}/rd?ep=sensor&lt=300&lwm2m=1.1&{login()}"
        await device.request(Message(code=POST, uri=uri, payload=b'</>;rt="oma.lwm2m",</3303/0>,</3341/0>')).response
        assert (await early)["value"] == "21.5"
        await published("3303/0/5700", b"21.5")
        assert json.loads(value_of("registration"))["objects"] == ["/3303/0", "/3341/0"]
        await command("2.04", "write", "/3303/0/5700", value=22)
        await published("3303/0/5700", b"22")

        for field, content in [("value", "long " * 1000), ("base64", "/wA=")]:
            await command("2.04", "write", **{field: content})
            assert (await command("2.05", "read"))[field] == content
        await command("2.04", "execute")
        await command("2.05", "observe")
        await published("3341/0/5527", b"executed")
        assert text.observers == 1
        await command("2.05", "cancel")
        await asyncio.to_thread(until, lambda: text.observers == 0)
        await command("4.04", "read", "/9/0/0")
        await command("4.00", "read", "/a")
        await command("4.00", "write")
        await romeo.leave()
        await device.shutdown()

    asyncio.run(asyncio.wait_for(manage(), PATIENCE))


def check_registrations_and_who_may_command(bench: Bench) -> None:
    single(bench)

    def register(lifetime: int) -> tuple[Udp, str]:
        device = Udp(bench, f"{login()}&ep=sensor&lt={lifetime}")
        location = "/".join(device("2.01", POST, "rd", b"</3/0>").opt.location_path)
        device.query = []
        return device, location

    first, location = register(300)
    first("2.04", POST, location)
    first("4.00", POST, location, b"no links")
    first("4.04", POST, "rd/other")
    inbox = Udp(bench, login("romeo"))
    inbox("2.05", GET, "msg", observe=0)
    Udp(bench, login("romeo"))("2.04", POST, "msg/juliet@localhost", b'{"op": "execute", "path": "/3/0/4"}')
    assert json.loads(inbox.receive().payload)["code"] == "4.03"

    second, new_location = register(300)
    first("4.04", POST, location)
    second("2.02", DELETE, new_location)
    second("4.04", POST, new_location)
    brief, location = register(1)
    until(lambda: brief.send(GET, location) and brief.receive().code.dotted == "4.04")


if __name__ == "__main__":
    run(globals())
