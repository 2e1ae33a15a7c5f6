"""Streams and queues over HTTP, with curl."""

import json
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from bench import PATIENCE, Bench, Pod, Receiver, run
from curl import PORT, Api, single

RECORDS, QUEUE = "/v1/streams/readings/records", "/v1/queues/readings/billing"


def publish(api: Api, texts: str, topic: str = "devices/7/temp") -> None:
    for text in texts:
        api(200, "PUT", f"/v1/topics/{topic}", text.encode())


def texts(answer: dict) -> str:
    return "".join(record["text"] for record in answer["records"])


def check_a_stream_is_read_by_time_position_and_as_events(bench: Bench) -> None:
    node, api = single(bench)
    node.command("stream", "add", "readings", "--topics", "devices/#")

    def read(query: str) -> dict:
        return api(200, "GET", f"{RECORDS}?{query}").json()

    publish(api, "abc")
    first = read("limit=2")
    assert (texts(first), texts(read(f"from={first['next']}"))) == ("ab", "c")
    assert first["records"][0]["publisher"].startswith("juliet@localhost/")
    assert texts(read(f"from={first['records'][1]['time'].replace('Z', '+00:00')}")) == "bc"
    assert [texts(read(f"from={ago}")) for ago in ["1h", "100years", "1us"]] == ["abc", "abc", ""]
    end = read("from=end")
    assert texts(end) == ""
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(read, f"from={end['next']}&topic=devices/+/image&wait={PATIENCE}")
        publish(api, "d")
        api(200, "PUT", "/v1/topics/devices/7/image", b"\xff", "-H", "content-type: image/png")
        (image,) = waiting.result()["records"]
    assert (image["base64"], image["content_type"]) == ("/w==", "image/png")

    stream = api.events("topic=devices/7/temp", path="streams/readings/events")
    publish(api, "ef")
    assert stream.next()["text"] == "e"
    assert texts(read(f"from={stream.id}")) == "f"
    resumed = api.events("from=beginning", "-H", f"last-event-id: {stream.id}", path="streams/readings/events")
    assert resumed.next()["text"] == "f"

    for wrong in ["from=yesterday", "limit=1001", "wait=61", "wait=soon", "topic=a/%23/b", "since=1"]:
        api(400, "GET", f"{RECORDS}?{wrong}")
    api(400, "GET", "/v1/streams/readings/events", None, "-H", "last-event-id: x")
    for missing in ["/v1/streams/none/records", "/v1/streams/none/events"]:
        api(404, "GET", missing)


def check_a_queue_is_fetched_at_one_process_and_settled_at_another(bench: Bench) -> None:
    secret = "gateway.secret=a secret of the check"
    node, api = single(bench, secret, f"gateway.accept={bench.host}:5224", f"gateway.callbacks.allow={bench.host}")
    settings = [secret, f"gateway.broker={bench.host}:5224", f"gateway.http.listen={bench.host}:{PORT + 1}"]
    Pod(bench, 1, *settings).start().ready()
    other = Api(bench, port=PORT + 1)
    node.command("stream", "add", "readings", "--topics", "devices/#")
    publish(api, "abc")

    def fetch(query: str) -> dict:
        return api(200, "POST", f"{QUEUE}/fetch?{query}").json()

    batch = fetch(f"wait={PATIENCE}")
    assert texts(batch) == "abc" and texts(fetch("")) == ""
    done, released, rejected = ({"ids": [record["id"]]} for record in batch["records"])
    api.as_user("romeo")(403, "POST", f"{QUEUE}/fetch")
    other(204, "POST", f"{QUEUE}/acknowledge", done)
    other(204, "POST", f"{QUEUE}/reject", rejected | {"reason": "no such meter"})
    other(204, "POST", f"{QUEUE}/release", released)
    (again,) = fetch(f"wait={PATIENCE}")["records"]
    assert (again["text"], again["tries"]) == ("b", 2)
    other(204, "POST", f"{QUEUE}/acknowledge", released)
    for status, verb, body in [(400, "release", {}), (400, "release", {"ids": ["x"]}), (404, "ack", done)]:
        api(status, "POST", f"{QUEUE}/{verb}", body)
    api(404, "POST", "/v1/queues/none/billing/fetch")

    receiver = Receiver(bench)
    receiver.status = lambda body: 422 if json.loads(body)["text"] == "d" else 204
    for status, queue in [(400, "readings"), (404, "none/billing"), (201, "readings/billing")]:
        api(status, "PUT", "/v1/webhooks/h", {"url": receiver.url, "queue": queue})
    publish(api, "de")
    assert [json.loads(receiver.next().body)["text"] for _ in "de"] == list("de")
    letters = node.command("stream", "read", "readings", "--dead-letters")
    assert "no such meter" in letters and "422" in letters, letters


def check_the_manual(bench: Bench) -> None:
    node, api = single(bench)
    node.command("stream", "add", "readings", "--topics", "devices/#")
    publish(api, "a")
    page = (Path(__file__).parents[4] / "docs/data/queues.md").read_text()
    script = "".join(re.findall("```sh\n(.*?)```", page[page.index("## Over HTTP") :], re.DOTALL))
    prologue = f'API={api.url}/v1; curl() {{ command curl -fsS "$@"; }}\n'
    assert b'"text":"a"' in subprocess.check_output(["sh", "-ec", prologue + script], env=bench.environment)


if __name__ == "__main__":
    run(globals())
