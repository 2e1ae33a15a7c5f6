"""Tenants and their operators: domains, policies, labels, API keys, sessions of the console and the audit log."""

import json

from clients import PASSWORD, PLANT, Mqtt, Node, Notes, admin, has, string, until

POLICY = """\
# As it was written.
label = [{ name = "public" }, { name = "secret" }]
topics = [{ filter = "vault/#", default_label = "secret" }, { filter = "meters/#", keep = 0 }]
rule = [
    { who = ["*"], allow = ["publish", "subscribe"], topics = ["#", "$aws/#", "$queue/#"], except_topics = ["own/#"] },
    { who = ["*"], allow = ["publish", "subscribe"], topics = ["own/${account}/#"] },
    { who = ["role:auditor"], allow = ["subscribe"], topics = ["own/#", "$events/#"] },
    { who = ["thing:owner"], allow = ["subscribe"], topics = ["own/${thing}/#"] },
]
"""
DOMAINS = f"""
[[domain]]
name = "acme.example"
admins = ["alice"]
isolated = true
quotas = {{ connections = 1000, stored_bytes = "10GiB" }}

[[domain]]
name = "{PLANT}"
policy = '''
{POLICY}'''
"""


def apply(node: Node, *flags: str) -> None:
    file = node.bench.directory / "domains.toml"
    file.write_text(DOMAINS)
    node.command("apply", str(file), *flags)


def status_with(node: Node, headers: dict[str, str]) -> int:
    return node.http("admin.listen", "GET", "/api/v1/accounts", headers=headers).status


def store(node: Node, notes: Notes) -> None:
    apply(node)
    for jid in ("alice@acme.example", f"ann@{PLANT}", f"office@{PLANT}", f"meter@{PLANT}"):
        admin(node, "POST", "/accounts", {"jid": jid, "password": PASSWORD})
    cleared = {"roles": ["auditor"], "attributes": {"clearance": "secret"}}
    admin(node, "POST", "/accounts", {"jid": f"chief@{PLANT}", "password": PASSWORD, **cleared})
    chief = Mqtt(node.bench, "chief", f"chief@{PLANT}")
    chief.publish("plans", "merger", retain=True, properties=b"\x26" + string("security-label") + string("secret"))
    chief.publish("menu", "soup", retain=True)

    notes["api_key"] = node.command("api-key", "add", "acme", "--role=reader", "--domain=acme.example").strip()
    notes["brief_api_key"] = node.command("api-key", "add", "ci", "--role=operator", "--expires=90d").strip()
    login = json.dumps({"key": notes["api_key"]})
    answer = node.http("admin.listen", "POST", "/api/v1/session", login, {"Content-Type": "application/json"})
    notes["cookie"] = answer.headers["set-cookie"].split(";")[0]
    notes["link"] = node.command("console").split("link=")[1].strip()
    until(lambda: "chief" in node.command("audit"))


def find_lasting(node: Node, notes: Notes) -> None:
    # It fails if anything differs.
    apply(node, "--diff")
    has(node.command("policy", "show", f"--domain={PLANT}"), POLICY)
    Mqtt(node.bench, "alice", "alice@acme.example")
    accounts = admin(node, "GET", "/accounts", token=notes["api_key"])["items"]
    assert [account["jid"] for account in accounts] == ["alice@acme.example"]

    chief, meter = (Mqtt(node.bench, "reader", f"{name}@{PLANT}") for name in ("chief", "meter"))
    assert chief.subscribe("plans").message() == ("plans", "merger") and b"secret" in chief.properties
    assert meter.subscribe("plans").subscribe("menu").message() == ("menu", "soup")
    chief.subscribe("own/ann/nothing")
    meter.offer("own/ann/nothing", "forged")
    assert meter.expect(Mqtt.PUBACK)[2] == 0x87


def find_soon(node: Node, notes: Notes) -> None:
    has(node.command("audit"), "apply-policy", f"chief@{PLANT}")
    assert status_with(node, {"Authorization": f"Bearer {notes['brief_api_key']}"}) == 200
    assert status_with(node, {"Cookie": notes["cookie"]}) == 200
    admin(node, "POST", "/session", {"link": notes["link"]}, token="")


def find_years_later(node: Node, notes: Notes) -> None:
    assert status_with(node, {"Authorization": f"Bearer {notes['brief_api_key']}"}) == 401
    assert status_with(node, {"Cookie": notes["cookie"]}) == 401
