"""Gateways keep no state: tokens and webhooks outlive gateway processes, cores, restarts and a restore."""

import json

from bench import PATIENCE, Bench, Node, Pod, Receiver, run, until
from curl import PORT, Api, single

SECRET = "gateway.secret=a secret of the check"


def expect(receiver: Receiver, texts: str, seen: set[str]) -> None:
    """These values come next, apart from repeats, which have the id of their first delivery."""
    for text in texts:
        while (call := receiver.next()).headers["webhook-id"] in seen:
            pass
        seen.add(call.headers["webhook-id"])
        assert json.loads(call.body)["text"] == text, call


def publish(api: Api, texts: str) -> None:
    for text in texts:
        api(200, "PUT", "/v1/topics/t", text.encode())


def check_pods_share_tokens_and_take_webhooks_over(bench: Bench) -> None:
    bench.single(SECRET, f"gateway.accept={bench.host}:5224")
    common = [SECRET, f"gateway.broker={bench.host}:5224", f"gateway.callbacks.allow={bench.host}"]
    pods = [Pod(bench, n, *common, f"gateway.http.listen={bench.host}:{PORT + n}").start().ready() for n in (1, 2, 3)]
    first, second, receiver, seen = Api(bench, port=PORT + 1), Api(bench, port=PORT + 2), Receiver(bench), set()
    token = first(201, "POST", "/v1/tokens").json()
    stream = second.with_token(token).events("topic=t")
    first(204, "DELETE", f"/v1/tokens/{token['id']}")
    assert stream.next() is None

    first(201, "PUT", "/v1/webhooks/h", {"url": receiver.url, "topics": ["t"]})
    publish(second, "123")
    expect(receiver, "123", seen)
    assert [pod.metric("heronry_gateway_jobs") for pod in pods] == [1, 0, 0]
    pods.pop(0).kill()
    publish(second, "456")
    expect(receiver, "456", seen)
    assert sorted(pod.metric("heronry_gateway_jobs") for pod in pods) == [0, 1]
    idle = next(pod for pod in pods if not pod.metric("heronry_gateway_jobs"))
    Api(bench, port=PORT + idle.number)(204, "DELETE", "/v1/webhooks/h")
    until(lambda: not any(pod.metric("heronry_gateway_jobs") for pod in pods))
    idle.command("probe", "readyz")
    idle.process.terminate()
    assert idle.process.wait(PATIENCE) == 0


def check_a_pod_needs_the_secret(bench: Bench) -> None:
    node = bench.single(SECRET, f"gateway.accept={bench.host}:5224")
    settings = [f"gateway.broker={bench.host}:5224", f"gateway.http.listen={bench.host}:{PORT}"]
    refused = Pod(bench, 1, *settings).attempt("gateway", "http")
    assert refused.returncode == 2 and "gateway.secret" in refused.stderr, refused
    pod = Pod(bench, 1, f"{SECRET}?", *settings).start()
    until(lambda: Api(bench).attempt("GET", "/v1/topics").status == 503)
    assert pod.http("admin.listen", "GET", "/readyz").status == 503
    assert "of the check" not in node.command("config", "show")


def check_the_service_account_cannot_be_registered(bench: Bench) -> None:
    node = Node(bench, 0, "auth.registration=true", "tls.required=false").start().ready()
    stream = "<stream:stream xmlns='jabber:client' xmlns:stream='http://etherx.jabber.org/streams' to='localhost' version='1.0'>"
    query = "<query xmlns='jabber:iq:register'><username>Heronry-Gateway</username><password>wherefore</password></query>"
    connection = node.connect("edge.c2s", f"{stream}<iq type='set' id='1'>{query}</iq></stream:stream>".encode())
    with connection.sock.makefile("rb") as answer:
        assert b"this cannot be a username" in answer.read()


def check_a_killed_core_is_not_noticed(bench: Bench) -> None:
    # Port 0: both edges have the same settings, and the ready line tells where they listen.
    cores, edges = bench.cluster(f"gateway.http.listen={bench.host}:0", f"gateway.callbacks.allow={bench.host}")
    first, second = (Api(bench, port=edge.announced_port("gateway.http.listen")) for edge in edges)
    second = second.with_token(first(201, "POST", "/v1/tokens").json())
    receiver, stream, seen = Receiver(bench), first.events("topic=t"), set()
    first(201, "PUT", "/v1/webhooks/h", {"url": receiver.url, "topics": ["t"]})
    wild_receiver, wild_stream = Receiver(bench), first.events("topic=%23")
    first(201, "PUT", "/v1/webhooks/wild", {"url": wild_receiver.url, "topics": ["+"]})
    publish(second, "12")
    max(cores, key=lambda core: core.metric('heronry_shard_sessions{state="attached"}')).kill()
    publish(second, "34")
    for events, hook in [(stream, receiver), (wild_stream, wild_receiver)]:
        assert [events.next()["text"] for _ in range(4)] == list("1234")
        expect(hook, "1234", seen)
    edges[0].kill()
    publish(second, "5")
    expect(receiver, "5", seen)
    expect(wild_receiver, "5", seen)
    resumed = second.events("topic=%23", "-H", f"last-event-id: {wild_stream.id}")
    while resumed.next()["text"] != "5":
        pass


def check_restart_and_restore(bench: Bench) -> None:
    settings = [SECRET, f"gateway.callbacks.allow={bench.host}"]
    (node, api), receiver, seen = single(bench, *settings), Receiver(bench), set()
    api(201, "PUT", "/v1/webhooks/h", {"url": receiver.url, "topics": ["t"]})
    api = api.with_token(api(201, "POST", "/v1/tokens").json())
    node.kill()
    node.start().ready()
    publish(api, "1")
    expect(receiver, "1", seen)
    node.command("backup", str(bench.directory / "backup"))
    node.kill()
    restored = Node(bench, 1, f"gateway.http.listen={bench.host}:{PORT}", *settings).start().ready()
    api(401, "GET", "/v1/topics")
    restored.command("restore", str(bench.directory / "backup"))
    publish(api, "2")
    expect(receiver, "2", seen)


if __name__ == "__main__":
    run(globals())
