"""The oneM2M server. `onem2m_acme.py` has the requests that ACME CSE answers in the same way."""

import json
import time
from typing import Any

import manual
from aiocoap import DELETE, GET, PUT
from bench import Bench, Node, Receiver, run, until
from coap_clients import PORT as COAP_PORT
from coap_clients import Udp, login
from lxml import etree
from m2m_clients import APPLICATION, PORT, Mca, rules, single
from nodes import port


def subscribe(bench: Bench, mca: Mca, path: str, **attributes: Any) -> Receiver:
    receiver = Receiver(bench)
    mca.create(path, "sub", nu=[receiver.url], **attributes)
    assert json.loads(receiver.next().body)["m2m:sgn"]["vrq"]
    return receiver


def event(receiver: Receiver) -> tuple[int, Any]:
    notified = json.loads(receiver.next().body)["m2m:sgn"]["nev"]
    [resource] = notified["rep"].values()
    return notified["net"], resource


def check_the_manual(bench: Bench) -> None:
    assert manual.follow(bench, "onem2m.md").endswith("\non\n")


def check_topics_are_containers(bench: Bench) -> None:
    single(bench, f"gateway.coap.listen={bench.host}:{COAP_PORT}")
    mca, coap = Mca(bench), Udp(bench)
    coap("2.04", PUT, "ps/plant/7/temp", b"\xff\0", content_format=60)
    latest = mca.get("plant/7/temp/la")
    assert (latest["cnf"], latest["con"]) == ("application/cbor:2", "/wA=")
    assert mca.get("plant?fu=1") == ["heronry/plant/7", "heronry/plant/7/temp"]
    assert mca.get("plant?fu=1&lim=1") == ["heronry/plant/7"]
    assert mca.get(f"plant?fu=1&ofst={mca.response.headers['X-M2M-CTO']}") == ["heronry/plant/7/temp"]
    assert mca.get("?fu=1&ty=4&drt=2") == [latest["ri"]]
    mca.create("plant/7/temp", "cin", cnf="image/png:1", con="AAE=")
    assert coap("2.05", GET, "ps/plant/7/temp").payload == b"\0\1"
    mca(2000, "POST", "plant/7/temp", json.dumps({"m2m:sgn": {"nev": {"net": 3, "rep": {"m2m:cin": {"con": "<a>"}}}}}))
    assert etree.fromstring(mca(2000, "GET", "plant/7/temp/la", "", "application/xml")).findtext("con") == "<a>"

    container = '<m2m:cnt xmlns:m2m="http://www.onem2m.org/xml/protocols" rn="x"><lbl>a b</lbl><mni>5</mni></m2m:cnt>'
    assert etree.fromstring(mca(2001, "POST", "plant", container, "application/xml;ty=3")).get("rn") == "x"
    updated = mca.update("plant/x", "cnt", mni=None, mia=3600)
    assert updated["lbl"] == ["a", "b"] and "mni" not in updated
    mca.update("plant/x", "cnt", mia=None)
    coap("2.02", DELETE, "ps/plant/x")
    mca.get("plant/x", 4004)

    def expires_soon() -> bool:
        body = json.dumps({"m2m:cnt": {"et": time.strftime("%Y%m%dT%H%M%S", time.gmtime(time.time() + 2))}})
        return mca.attempt("PUT", "plant/7/temp", body)[0] == 2004

    until(expires_soon)
    until(lambda: mca.contents("plant/7/temp") is None)
    coap("4.04", GET, "ps/plant/7/temp")


def check_discovery_comes_to_an_end_and_lists_each_resource_once(bench: Bench) -> None:
    single(bench, f"gateway.coap.listen={bench.host}:{COAP_PORT}")
    mca, coap = Mca(bench), Udp(bench)
    names = [f"plant/{number:03}" for number in range(230)]
    mca.create("", "cnt", rn="plant")
    for number, name in enumerate(names):
        if number % 2:
            mca.create("plant", "cnt", rn=name.removeprefix("plant/"))
        else:
            coap("2.04", PUT, f"ps/{name}", b"1")
    coap("2.04", PUT, "ps/zone/1", b"1")
    assert mca.get("?fu=1&lvl=1") == ["heronry/plant", "heronry/zone"] and "X-M2M-CTO" not in mca.response.headers

    pages, offset = {}, "1"
    while offset:
        pages[offset] = mca.get(f"plant?fu=1&lim=70&ofst={offset}")
        offset = mca.response.headers["X-M2M-CTO"]
    assert list(pages) == ["1", "71", "141", "211"]
    assert sorted(name for page in pages.values() for name in page) == [f"heronry/{name}" for name in names]
    # A process that has not served the page before counts from the first.
    assert mca.get("plant?fu=1&lim=70&ofst=141") == pages["141"]


def check_policies_hold_over_other_protocols(bench: Bench) -> None:
    node = single(bench, f"gateway.coap.listen={bench.host}:{COAP_PORT}")
    juliet, romeo, coap = Mca(bench), Mca(bench, "romeo"), Udp(bench, login("romeo"))
    policy = juliet.create("", "acp", rn="policy", pv=rules(), pvs=rules())["ri"]
    juliet.create("", "ae", rn="lamp", acpi=[policy], **APPLICATION)
    juliet.create("lamp", "cnt", rn="state")
    juliet.create("lamp/state", "cin", con="on")

    def romeo_may(read: bool, write: bool) -> None:
        romeo.get("lamp/state/la", 2000 if read else 4103)
        romeo.create("lamp/state", "cin", 2001 if write else 4103, con="off")
        coap("2.05" if read else "4.03", GET, "ps/lamp/state")
        coap("2.04" if write else "4.03", PUT, "ps/lamp/state", b"off")

    romeo_may(False, False)
    assert romeo.get("?fu=1") == []
    romeo.create("lamp/state", "sub", 4103, nu=[Receiver(bench).url])
    romeo.update("policy", "acp", 4103, pv=rules(romeo=63))
    romeo(4103, "DELETE", "lamp")
    for holder, bits in [("romeo", 2), ("romeo@localhost", 1), ("all", 2), ("all", 1), ("romeo", 7)]:
        juliet.update("policy", "acp", pv=rules(**{holder: bits}))
        romeo_may(bool(bits & 2), bool(bits & 1))
    romeo(4103, "DELETE", "lamp/state/la")
    romeo.update("lamp/state", "cnt", 4103, acpi=None)

    coap("2.05", GET, "ps/lamp/state", observe=0)
    juliet(2002, "DELETE", "policy")
    assert coap.receive().code.dotted == "4.03"
    romeo.create("", "acp", rn="policy", pv=rules(romeo=63), pvs=rules())
    romeo.get("lamp", 4103)
    romeo_may(False, False)
    juliet.update("lamp/state", "cnt", acpi=None)
    romeo_may(True, True)

    node.command("user", "delete", "romeo@localhost")
    until(lambda: juliet.attempt("GET", "policy")[0] == 4004)
    juliet.create("", "cnt", rn="policy")


def check_notifications_are_retried_across_a_restart(bench: Bench) -> None:
    node, mca = single(bench), Mca(bench)
    children = subscribe(bench, mca, "", enc={"net": [3, 4]}, nct=3)
    mca.create("", "cnt", rn="t")
    assert event(children) == (3, "heronry/t")
    receiver = subscribe(bench, mca, "t", rn="s")
    Mca(bench, "romeo").get("t/s", 4103)
    mca.update("t", "cnt", lbl=["new"])
    assert event(receiver)[1]["lbl"] == ["new"]

    receiver.status = lambda body: 503
    for content in "123":
        mca.create("t", "cin", con=content)
    assert event(receiver)[1]["con"] == "1"
    node.kill()
    receiver.status = lambda body: 200
    node.start().ready()
    while (content := event(receiver)[1]["con"]) == "1":
        pass
    assert [content, event(receiver)[1]["con"]] == ["2", "3"]
    mca(2002, "DELETE", "t")
    assert event(children) == (4, "heronry/t")
    mca.get("t/s", 4004)


def check_a_killed_core_is_not_noticed(bench: Bench) -> None:
    peers = [f"{bench.host}:{port(number, 'peer.listen')}" for number in range(5)]
    settings = [["roles=core", "peer.bootstrap=3"]] * 3 + [
        [
            "roles=edge",
            f"gateway.onem2m.listen={bench.host}:{PORT + n}",
            f"gateway.coap.listen={bench.host}:{COAP_PORT + n}",
        ]
        for n in range(2)
    ]
    common = [f"peer.seeds={','.join(peers[:3])}", f"gateway.callbacks.allow={bench.host}"]
    nodes = [Node(bench, n, f"peer.listen={peers[n]}", f"peer.machine=m{n}", *settings[n], *common).start() for n in range(5)]
    *cores, edge, _ = [node.ready() for node in nodes]
    until(lambda: edge.attempt("cluster", "status", "--check").returncode == 0)
    edge.with_accounts()

    first, second, observer = Mca(bench), Mca(bench, port=PORT + 1), Udp(bench)
    first.create("", "cnt", rn="t", lbl=["kept"])
    receiver = subscribe(bench, second, "t")
    observer("2.05", GET, "ps/t", observe=0)
    max(cores, key=lambda core: core.metric("heronry_shard_sessions")).kill()
    Udp(bench, port=COAP_PORT + 1)("2.04", PUT, "ps/t", b"1")
    assert observer.receive().payload == b"1" and event(receiver)[1]["con"] == "1"
    assert [mca.get("t")["lbl"] for mca in (first, second)] == [["kept"]] * 2


def check_bad_input(bench: Bench) -> None:
    single(bench, "limits.gateway.payload_bytes_max=1KiB")
    mca, refusing = Mca(bench), Receiver(bench)
    mca.create("", "cnt", rn="t")
    for body in ["", "{", "[]", '{"m2m:cin": 1}', '{"m2m:cnt": {}}', "[" * 1000]:
        mca(4000, "POST", "t", body, "application/json;ty=4")
    for body in ["<a>", '<!DOCTYPE a [<!ENTITY b "c">]><a>&b;</a>', "<a>" * 1000]:
        mca(4000, "POST", "t", body, "application/xml;ty=4")
    mca(4015, "POST", "t", "1", "text/plain;ty=4")
    mca(5001, "POST", "t", "{}", "application/json;ty=28")
    mca.create("t", "cin", 4000, con="?", cnf="text/plain:1")
    mca.create("t", "cin", 5207, con="x" * 1025)
    mca.create("t", "cin", 4000)
    for attributes in [{"rn": "a/b"}, {"rn": "la"}, {"mni": -1}, {"et": "20000101T000000"}, {"acpi": ["heronry/t"]}]:
        mca.create("t", "cnt", 4000, **attributes)
    mca.create("", "grp", 4000, mnm=5, mid=["heronry/missing"])
    mca.create("", "acp", 4000, pv={"acr": [{"acor": ["all"], "acop": 2, "acco": []}]}, pvs=rules())
    for path in ["t?fu=1&lim=x", "t?rcn=99", "t?sza=1", "t/%00", "t/%23"]:
        mca.get(path, 4000)
    refusing.status = lambda body: 403
    mca.create("t", "sub", 5204, nu=[refusing.url])
    mca(4004, "POST", "/notify/signature/t", "{}")
    Mca(bench, "nobody").get("t", 4103)
    assert mca.get("?fu=1&ty=1+3+4+9+23") == ["heronry/t"]


def check_loopback_targets_need_permission(bench: Bench) -> None:
    bench.single(f"gateway.onem2m.listen={bench.host}:{PORT}")
    receiver = Receiver(bench)
    Mca(bench).create("", "sub", 4103, nu=[receiver.url])
    assert receiver.calls.empty()


run(globals())
