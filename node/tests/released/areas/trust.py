"""The trust provider: its keys, identities, a template, and a contract with its grants and its count of uses."""

import json

from clients import PASSWORD, PLANT, Mqtt, Node, Notes, admin, has, until

ANN, OFFICE, BIKE, DOMAIN = f"ann@{PLANT}", f"office@{PLANT}", f"bike@{PLANT}", f"?domain={PLANT}"
TERMS = {
    "title": "Positions",
    "text": "For cycle lanes.",
    "grants": [
        {"by": "owner", "to": "user", "action": "read", "things": ["bike"], "fields": ["lat"]},
        {"by": "owner", "to": "user", "action": "subscribe", "topics": ["own/ann/routes"]},
    ],
    "days": 30,
    "uses": 100,
    "price": {"currency": "EUR", "perUse": "0.25"},
}


def party(node: Node, account: str, *arguments: str) -> str:
    key = f"--key={node.bench.directory}/{account}.key"
    return node.command("party", *arguments, key, f"--as={account}", f"--password={PASSWORD}").strip()


def may_read(node: Node, field: str) -> bool:
    return field in node.attempt("thing", "read", BIKE, f"--as={OFFICE}").stdout


def store(node: Node, notes: Notes) -> None:
    admin(node, "POST", f"/trust/templates{DOMAIN}", {"name": "positions", "terms": TERMS})
    proposal = {"template": "positions", "parties": {"owner": ANN, "user": OFFICE}}
    notes["contract"] = admin(node, "POST", f"/trust/contracts{DOMAIN}", proposal)["terms"]["id"]
    for account in (ANN, OFFICE):
        node.command("party", "key", f"{node.bench.directory}/{account}.key")
        notes["identity"] = party(node, account, "apply", "town=Verona")
        node.command("trust", "identity", "approve", notes["identity"])
        party(node, account, "sign", notes["contract"], "--yes")
    assert may_read(node, "lat")
    notes["statement"] = json.dumps(admin(node, "GET", f"/trust/contracts/{notes['contract']}/statement"))
    node.command("trust", "rotate", f"--domain={PLANT}")


def find_lasting(node: Node, notes: Notes) -> None:
    has(node.command("trust", "template", "list", f"--domain={PLANT}"), "positions")
    has(node.command("trust", "identity", "show", notes["identity"]), OFFICE, "Verona")
    has(node.command("trust", "statement", notes["contract"]), "0.25")
    # The former key has signed it.
    keys, statement = node.bench.directory / "keys.json", node.bench.directory / "statement.json"
    keys.write_text(node.command("trust", "keys", "--json", f"--domain={PLANT}"))
    statement.write_text(notes["statement"])
    node.command("party", "verify", str(statement), f"--keys={PLANT}={keys}")


def find_soon(node: Node, notes: Notes) -> None:
    assert may_read(node, "lat")
    has(node.command("trust", "statement", notes["contract"]), "0.50")
    assert not may_read(node, "heartRate")
    office = Mqtt(node.bench, "map", OFFICE).subscribe("own/ann/routes")
    Mqtt(node.bench, "planner", ANN).publish("own/ann/routes", "north")
    assert office.message() == ("own/ann/routes", "north")


def find_years_later(node: Node, notes: Notes) -> None:
    until(lambda: admin(node, "GET", f"/trust/contracts/{notes['contract']}")["status"] != "active")
    assert not may_read(node, "lat")
