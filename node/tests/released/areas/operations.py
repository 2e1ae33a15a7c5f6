"""What operators do to a fleet: commands, rights to all things, revocations, and an erasure."""

from clients import FLEET, PASSWORD, PROTOCOL, Mqtt, Node, Notes, Xmpp, admin, api, form, has, until

BACKEND, ANNA, PUMP, TENANT = (f"{name}@{FLEET}" for name in ("backend", "anna", "pump", "tenant"))
PUBSUB, CERTIFICATE = f"pubsub.{FLEET}", "ab" * 16
POLICY = """\
topics = [
    { filter = "pumps/+/state", format = "json", schema = "state", invalid = "refuse" },
    { filter = "spBv1.0/#", format = "sparkplug" },
]
rule = [{ who = ["role:backend"], allow = ["read", "control"], things = ["*"] }]
"""
DOMAIN = f"""
[[domain]]
name = "{FLEET}"
policy = '''
{POLICY}'''

[[domain.schema]]
name = "state"
text = '{{"required": ["seq"]}}'
"""


def commands(node: Node, state: str) -> int:
    return node.command("command", "list", PUMP, f"--state={state}").count("pumps/do")


def store(node: Node, _: Notes) -> None:
    file = node.bench.directory / "fleet.toml"
    file.write_text(DOMAIN)
    node.command("apply", str(file))
    admin(node, "POST", "/accounts", {"jid": BACKEND, "password": PASSWORD, "roles": ["backend"]})
    for jid in (ANNA, TENANT):
        admin(node, "POST", "/accounts", {"jid": jid, "password": PASSWORD})
    node.command("thing", "add", PUMP, "MODEL=HP9", f"--password={PASSWORD}", f"--owner={ANNA}")
    node.command("thing", "set", PUMP, "--desired", "Setpoint=21", f"--as={BACKEND}")
    node.command("command", "send", PUMP, "--topic=pumps/do", "--payload=flush", "--repeatable")
    api("POST", "/commands", {"device": PUMP, "topic": "pumps/do", "payload": "reboot"}, account=BACKEND)
    node.command("certificate", "revoke", f"--id={CERTIFICATE}")

    Mqtt(node.bench, "flat", TENANT).publish("flats/1", "at home", retain=True)
    node.command("user", "erase", TENANT, "--yes")

    # The pump loses its right to a topic while a message of that topic waits for it.
    anna = Xmpp(node, FLEET).log_in("anna")
    anna.create("news/private", {"heronry#topic": 1}, PUBSUB)
    Mqtt(node.bench, "display", PUMP).subscribe("news/#").leave()
    editor = Mqtt(node.bench, "editor", ANNA)
    editor.publish("news/private", "withdrawn")
    editor.publish("news/public", "kept")
    closing = f"<configure node='news/private'>{form({'pubsub#access_model': 'whitelist'})}</configure>"
    anna.set(PUBSUB, f"<pubsub xmlns='{PROTOCOL}/pubsub#owner'>{closing}</pubsub>")


def find_lasting(node: Node, _: Notes) -> None:
    has(node.command("policy", "show", f"--domain={FLEET}"), POLICY)
    has(node.command("certificate", "list"), CERTIFICATE)
    has(node.command("user", "erasures", f"--domain={FLEET}"), TENANT)
    assert TENANT not in node.command("user", "list")
    assert admin(node, "GET", f"/things/{PUMP}/state")["desired"] == {"Setpoint": 21}
    node.command("thing", "set", PUMP, "--desired", "Setpoint=22", f"--as={BACKEND}")


def find_soon(node: Node, _: Notes) -> None:
    assert Mqtt(node.bench, "display", PUMP).message() == ("news/public", "kept")
    pump = Mqtt(node.bench, "pump", PUMP).subscribe("pumps/do")
    for number, payload in enumerate(("flush", "reboot"), 1):
        assert pump.message() == ("pumps/do", payload)
        pump.publish(f"$things/answer/{number}", "done")
    until(lambda: commands(node, "answered") == 2)


def find_years_later(node: Node, _: Notes) -> None:
    until(lambda: commands(node, "waiting") == 0)
