"""Webhooks, against a receiver of the check's own."""

import base64
import hmac
import json
from contextlib import closing
from http.client import HTTPConnection

from bench import PASSWORD, PATIENCE, Bench, Receiver, run, until
from curl import PORT, single


def check_signatures_retries_and_order(bench: Bench) -> None:
    node, api = single(bench, f"gateway.callbacks.allow={bench.host}")
    receiver = Receiver(bench)
    receiver.status = lambda body: 503 if json.loads(body)["topic"] == "a" else 204
    hook = {"url": receiver.url, "topics": ["a", "b"]}
    secret = api(201, "PUT", "/v1/webhooks/h", hook).json()["secret"]
    for text in ["a1", "a2", "a3"]:
        api(200, "PUT", "/v1/topics/a", text.encode())
    calls = [receiver.next()]
    api(200, "PUT", "/v1/topics/b", b"b1")

    def delivered(count: int) -> list[str]:
        while len(texts := [json.loads(call.body)["text"] for call in calls if call.status == 204]) < count:
            calls.append(receiver.next())
        return texts

    assert delivered(1) == ["b1"]
    receiver.status = lambda body: 307 if json.loads(body)["text"] == "a2" else 204
    assert delivered(3) == ["b1", "a1", "a3"]
    assert len({call.headers["webhook-id"] for call in calls}) == 4
    for call in calls:
        signed = f"{call.headers['webhook-id']}.{call.headers['webhook-timestamp']}.".encode() + call.body
        signature = hmac.digest(base64.b64decode(secret.removeprefix("whsec_")), signed, "sha256")
        assert (call.path, call.headers["webhook-signature"]) == ("/", f"v1,{base64.b64encode(signature).decode()}")
    assert "307" in api(200, "GET", "/v1/webhooks/h").json()["last_error"]["detail"]
    assert api(200, "PUT", "/v1/webhooks/h", hook).json()["secret"] == secret
    api.as_user("romeo")(404, "DELETE", "/v1/webhooks/h")
    api(204, "DELETE", "/v1/webhooks/h")
    until(lambda: node.metric("heronry_gateway_jobs") == 0)


def check_a_backlog_is_delivered_and_a_loss_is_reported(bench: Bench) -> None:
    node, api = single(bench, f"gateway.callbacks.allow={bench.host}")
    receiver = Receiver(bench)
    hook = {"url": receiver.url, "topics": ["t"]}
    api(201, "PUT", "/v1/webhooks/h", hook)

    def publish(numbers: range) -> None:
        with closing(HTTPConnection(bench.host, PORT, timeout=PATIENCE)) as connection:
            login = {"authorization": f"Basic {base64.b64encode(f'romeo:{PASSWORD}'.encode()).decode()}"}
            for number in numbers:
                connection.request("PUT", "/v1/topics/t", str(number), login)
                assert "id" in json.load(connection.getresponse())

    def delivered_until(last: int) -> list[int]:
        numbers = []
        while last not in numbers:
            if (call := receiver.next()).status == 204:
                numbers.append(int(json.loads(call.body)["text"]))
        return numbers

    # More than the topic stores waits in the gateway.
    receiver.status = lambda body: 503
    publish(range(1))
    receiver.next()
    publish(range(1, 150))
    receiver.status = lambda body: 204
    assert delivered_until(149) == list(range(150))
    assert api(200, "GET", "/v1/webhooks/h").json()["last_error"] is None

    node.command("user", "passwd", "juliet", "--password", "new")
    publish(range(150, 260))
    api = api.as_user("juliet", "new")
    api(200, "PUT", "/v1/webhooks/h", hook)
    assert delivered_until(259) == list(range(160, 260))
    publish(range(260, 261))
    assert delivered_until(260) == [260]
    assert "no longer stored" in api(200, "GET", "/v1/webhooks/h").json()["last_error"]["detail"]


def check_targets_are_the_operators_choice(bench: Bench) -> None:
    _, api = single(bench)
    receiver = Receiver(bench)
    for url in [receiver.url, receiver.url.replace(bench.host, f"[::ffff:{bench.host}]")]:
        assert b"gateway.callbacks.allow" in api(403, "PUT", "/v1/webhooks/h", {"url": url, "topics": ["a"]}).body
    for wrong in [{"url": "none"}, {"topics": []}, {"secret": "short"}, {"topic": "a"}]:
        api(400, "PUT", "/v1/webhooks/h", {"url": receiver.url, "topics": ["a"]} | wrong)
    assert api(200, "GET", "/v1/webhooks").json() == {"webhooks": []}


def check_a_webhook_tells_connections_and_goes_with_its_account(bench: Bench) -> None:
    observer = ["gateway.presence_observers=juliet@localhost", "limits.gateway.idle_timeout=200ms"]
    node, api = single(bench, f"gateway.callbacks.allow={bench.host}", "limits.gateway.jobs_per_account_max=1", *observer)
    receiver = Receiver(bench)
    hook = {"url": receiver.url, "topics": ["started"], "connections": True}
    api(201, "PUT", "/v1/webhooks/h", hook)
    api(403, "PUT", "/v1/webhooks/second", hook)
    api(200, "PUT", "/v1/topics/started", b"1")

    def next_of(member: str, value: str) -> str:
        while (event := json.loads(receiver.next().body)).get(member) != value:
            pass
        return event["type"]

    next_of("topic", "started")
    api.as_user("romeo")(200, "GET", "/v1/topics")
    assert [next_of("account", "romeo@localhost") for _ in range(2)] == ["connected", "disconnected"]

    node.command("user", "passwd", "juliet", "--password", "new")
    assert not api.as_user("juliet", "new")(200, "GET", "/v1/webhooks/h").json()["active"]
    node.command("user", "delete", "juliet")
    until(lambda: node.metric("heronry_gateway_jobs") == 0)
    until(lambda: node.attempt("user", "add", "juliet", "--password", PASSWORD).returncode == 0)
    api(404, "GET", "/v1/webhooks/h")


if __name__ == "__main__":
    run(globals())
