"""Piggy-backing: romeo is a fridge that only ever calls out."""

from concurrent.futures import ThreadPoolExecutor

from bench import PASSWORD, Bench, Receiver, run, until
from curl import Api
from omi_peer import Peer, Response, odf, request, result, settings, single

DEVICE = {"targetType": "device"}


def call_in(fridge: Peer) -> Response:
    return fridge.write("romeo/power", 43)


def check_a_fridge_answers_ten_reads_in_a_row_while_a_core_dies(bench: Bench) -> None:
    cores, edges = bench.cluster(*settings(bench, port=0))
    first, second = (edge.announced_port("gateway.omi.listen") for edge in edges)
    owner, fridges = Peer(bench, port=first), [Peer(bench, "romeo", "1.0", port) for port in (first, second)]
    ids = [owner.read(f"romeo/shelf{n}", -1, **DEVICE).expect(202).id for n in range(10)]
    response = call_in(fridges[1])
    for n in range(10):
        assert response.piggyback.find("{*}read") is not None and response.names == [f"shelf{n}"]
        if n == 5:
            max(cores, key=lambda core: core.metric("heronry_shard_sessions")).kill()
        response = fridges[n % 2].send(result(f"romeo/shelf{n}", n))
    assert response.expect(200).piggyback is None
    assert [owner.poll(id_).values for id_ in ids] == [[str(n)] for n in range(10)]

    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(owner.read, "romeo/door", **DEVICE)
        until(lambda: call_in(fridges[1]).names == ["door"])
        fridges[1].send(result("romeo/door", "shut"))
        # Sooner than the request's own timeout, after which it would look by itself.
        assert waiting.result(timeout=25).values == ["shut"]


def check_commands_wait_expire_and_are_cancelled(bench: Bench) -> None:
    (_, owner), fridge, receiver = single(bench), Peer(bench, "romeo"), Receiver(bench)
    owner.read("nobody/t", **DEVICE).expect(404)
    owner.read("romeo/t", 0.2, **DEVICE).expect(503)
    owner.cancel(owner.read("romeo/t", -1, **DEVICE).id).expect(200)
    assert call_in(fridge).piggyback is None

    written = owner.write("romeo/setpoint", 3.5, 600, callback=receiver.url, **DEVICE).expect(200).id
    arguments = f"<value type='odf'><Objects>{odf('for/minutes', '<value>20</value>')}</Objects></value>"
    called = owner.send(request("call", odf("romeo/defrost", arguments)), -1).id
    opaque = owner.send("<write msgformat='csv'><nodeList><node>xmpp:romeo@localhost</node></nodeList><msg>1,2</msg></write>", -1).id
    got = call_in(fridge)
    assert (got.id, got.values) == (written, ["3.5"]) and 0 < float(got.piggyback.get("ttl")) < 600
    assert call_in(fridge).piggyback is None, "one at a time"
    owner.poll(called).expect(202)
    assert fridge.send(result()).names == ["defrost", "minutes"]
    assert Response(receiver.next().body).expect(200).id == written

    owner.cancel(called).expect(200)
    assert fridge.send(result("romeo/defrost", "late")).all("msg")[0].text == "1,2"
    question = fridge.envelope(request("read", odf("romeo/power")))
    assert fridge.send(result(more=question).replace("200", "501")).values == ["43"]
    assert owner.poll(opaque).expect(501).all("node")[0].text == "xmpp:romeo@localhost"
    owner.poll(opaque).expect(404)
    owner.send(request("read", odf("romeo/t"), **DEVICE) * 64, -1).expect(*[202] * 64)
    owner.read("romeo/t", -1, **DEVICE).expect(429)


RULES = """
[[rule]]
who = ["*"]
allow = ["publish", "subscribe", "message"]
topics = ["romeo/#"]
to = ["romeo"]

[[label]]
name = "public"

[[label]]
name = "secret"
"""


def check_the_broker_decides_when_a_request_is_queued_handed_over_and_answered(bench: Bench) -> None:
    node, juliet = single(bench, f"gateway.http.listen={bench.host}:8080")
    fridge = Peer(bench, "romeo")

    def apply(more: str = "") -> None:
        (file := bench.directory / "policy.toml").write_text(RULES + more)
        node.command("policy", "apply", str(file))

    def deny(action: str, what: str) -> None:
        apply(f'[[rule]]\nwho = ["juliet"]\ndeny = ["{action}"]\n{what}\n')

    def write(**attributes: object) -> Response:
        return juliet.write("romeo/door", "open", -1, **DEVICE, **attributes)

    def read() -> Response:
        return juliet.read("romeo/door", -1, **DEVICE)

    def answered(ask) -> str:
        id_ = ask().expect(202).id
        assert call_in(fridge).id == id_
        fridge.send(result("romeo/door", "shut"))
        return id_

    def holds(ask, revoke, restore) -> None:
        assert juliet.poll(answered(ask)).values == ["shut"]
        fetched_late, waiting = answered(ask), ask().expect(202).id
        revoke()
        ask().expect(403)
        assert call_in(fridge).piggyback is None
        juliet.poll(waiting).expect(403)
        assert juliet.poll(fetched_late).values == ([] if ask is read else ["shut"])
        restore()

    apply()
    door = 'topics = ["romeo/door"]'
    holds(write, lambda: deny("publish", door), apply)
    holds(read, lambda: deny("subscribe", door), apply)
    holds(read, lambda: apply('[[topics]]\nfilter = "romeo/door"\ndefault_label = "secret"\n'), apply)
    for ask in (write, read):
        holds(ask, lambda: deny("message", 'to = ["romeo"]'), apply)

    # Neither another name for the Object nor another format passes the rules.
    own = '[[rule]]\nwho = ["juliet"]\nallow = ["publish"]\ntopics = ["juliet/#"]\n'
    apply(own + '[[rule]]\nwho = ["juliet"]\ndeny = ["publish"]\ntopics = ["romeo/#"]\n')
    to_romeo = "<nodeList><node>xmpp:romeo@localhost</node></nodeList>"
    juliet.send(f"<write msgformat='csv'>{to_romeo}<msg>1,2</msg></write>", -1).expect(403)
    juliet.send(request("write", odf("juliet/door", "open"), "xmpp:romeo@localhost"), -1).expect(403)

    # The answer to a read of an Object has what the request has not named.
    deny("subscribe", door)
    juliet.poll(answered(lambda: juliet.read("romeo/", -1, **DEVICE))).expect(403)
    apply()

    node.command("user", "add", "ann", "--password", PASSWORD)
    node.command("thing", "add", "romeo", "--owner", "ann")
    write(callback=Receiver(bench).url).expect(403)

    def rule(action: str, allow: bool = True, **more: object) -> None:
        body = {"action": action, "who": "juliet", "allow": allow, **more}
        Api(bench).as_user("ann")(204, "POST", "/v1/things/romeo/rules", body)

    for ask, action in ((write, "control"), (read, "read")):
        rule(action)
        holds(ask, lambda: rule(action, False), lambda: rule(action, names=["door"]))
        holds(ask, lambda: rule(action, names=["light"]), lambda: rule(action))

    write().expect(202)
    node.command("user", "disable", "juliet")
    assert call_in(fridge).piggyback is None


if __name__ == "__main__":
    run(globals())
