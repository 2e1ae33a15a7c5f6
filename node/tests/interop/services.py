"""What clients ask a server for: slixmpp looks for what there is, and uses it.

Accounts juliet@localhost, romeo@localhost and admin@localhost, who administers the broker, with the password "wherefore" must exist.
"""

import asyncio
from datetime import datetime, timedelta, timezone

from client import PATIENCE, Client, run
from slixmpp.exceptions import IqError

HOST = "localhost"
ADMIN = "http://jabber.org/protocol/admin#"
PLUGINS = ("xep_0004", "xep_0012", "xep_0050", "xep_0054", "xep_0115", "xep_0202", "xep_0352")


async def session(options, name, **arguments):
    client = Client(options, name, **arguments)
    for plugin in PLUGINS:
        client.register_plugin(plugin)
    assert await client.log_in() == "session_start"
    return client


async def the_capabilities_in_the_features_are_those_that_are_found(options):
    romeo = await session(options, "romeo")
    info = (await romeo.plugin["xep_0030"].get_info(jid=HOST, timeout=PATIENCE))["disco_info"]
    caps = romeo.plugin["xep_0115"]
    hashed = caps.generate_verstring(info, "sha-1")
    # slixmpp looks them up when it sees the features, and keeps only what has the right hash.
    await romeo.plugin["xep_0199"].ping(HOST, timeout=PATIENCE)
    assert await caps.get_verstring(HOST) == hashed
    assert (await caps.get_caps(verstring=hashed))["features"] == info["features"]
    await romeo.leave()


async def whom_to_turn_to_is_found(options):
    romeo = await session(options, "romeo")
    info = (await romeo.plugin["xep_0030"].get_info(jid=HOST, timeout=PATIENCE))["disco_info"]
    forms = [form.get_values() for form in info["substanzas"] if form.name == "x"]
    (values,) = [form for form in forms if form["FORM_TYPE"] == ["http://jabber.org/network/serverinfo"]]
    assert values["abuse-addresses"] == ["mailto:abuse@localhost", "xmpp:juliet@localhost"], values
    await romeo.leave()


async def the_server_knows_what_time_it_is(options):
    romeo = await session(options, "romeo")
    answer = await romeo.plugin["xep_0202"].get_entity_time(HOST, timeout=PATIENCE)
    # slixmpp itself does not read the "Z" at its end.
    utc = datetime.fromisoformat(answer["entity_time"].xml.findtext("{urn:xmpp:time}utc"))
    assert abs(utc - datetime.now(timezone.utc)) < timedelta(seconds=PATIENCE), answer
    answer = await romeo.plugin["xep_0012"].get_last_activity(HOST, timeout=PATIENCE)
    assert int(answer["last_activity"]["seconds"]) >= 0, answer
    await romeo.leave()


async def a_vcard_is_kept_and_shown(options):
    juliet, romeo = await session(options, "juliet"), await session(options, "romeo")
    vcard = juliet.plugin["xep_0054"].make_vcard()
    vcard["FN"] = "Juliet Capulet"
    await juliet.plugin["xep_0054"].publish_vcard(vcard, timeout=PATIENCE)
    seen = await romeo.plugin["xep_0054"].get_vcard("juliet@localhost", cached=False, timeout=PATIENCE)
    assert seen["vcard_temp"]["FN"] == "Juliet Capulet", seen
    await juliet.leave()
    await romeo.leave()


async def execute(client, node, values=None):
    """Executes a command, filling in its form when there is one; gives the last answer."""
    over = asyncio.get_running_loop().create_future()

    def fill_in(answer, state):
        if answer["command"]["status"] != "executing":
            return over.set_result(answer)
        form = answer["command"]["form"]
        form.reply()
        form.set_values(values)
        state["payload"] = form
        client.plugin["xep_0050"].complete_command(state)

    handlers = {"next": fill_in, "error": lambda answer, _: over.set_exception(IqError(answer))}
    client.plugin["xep_0050"].start_command(HOST, node, handlers)
    return await asyncio.wait_for(over, PATIENCE)


async def refused(condition, execution):
    try:
        answer = await execution
    except IqError as error:
        assert error.condition == condition, error
    else:
        raise AssertionError(f"not {condition}, but {answer}")


async def commands_are_found_and_executed(options):
    romeo = await session(options, "romeo")
    found = await romeo.plugin["xep_0050"].get_commands(HOST, timeout=PATIENCE)
    assert {item[1] for item in found["disco_items"]["items"]} == {"ping", "urn:xmpp:invite#invite"}, found
    assert (await execute(romeo, "ping"))["command"]["notes"], "somebody should hear that the server is there"
    await refused("forbidden", execute(romeo, f"{ADMIN}add-user"))
    await romeo.leave()


async def an_administrator_adds_a_user_and_deletes_it(options):
    admin = await session(options, "admin")
    user = {"accountjid": "nurse@localhost", "password": "Angelica", "password-verify": "Angelica"}
    failed = await execute(admin, f"{ADMIN}add-user", {**user, "password": "Peter"})
    assert failed["command"]["notes"][0][0] == "error", failed
    await execute(admin, f"{ADMIN}add-user", user)
    nurse = await session(options, "nurse", password="Angelica")
    await refused("conflict", execute(admin, f"{ADMIN}add-user", user))
    gone = asyncio.ensure_future(nurse.happens("disconnected"))
    await asyncio.sleep(0)
    await execute(admin, f"{ADMIN}delete-user", {"accountjids": ["nurse@localhost"]})
    await gone
    nurse.abort()
    await admin.leave()


async def an_inactive_device_is_spared_until_it_is_active(options):
    romeo, other = await session(options, "romeo"), await session(options, "romeo", resource="other")
    await romeo.plugin["xep_0199"].ping(HOST, timeout=PATIENCE)
    heard = []
    romeo.add_event_handler("changed_status", lambda presence: heard.append(presence["status"]))
    romeo.plugin["xep_0352"].send_inactive()
    await romeo.plugin["xep_0199"].ping(HOST, timeout=PATIENCE)
    heard.clear()
    for status in ("one", "two", "three"):
        other.send_presence(pstatus=status)
    await other.plugin["xep_0199"].ping(HOST, timeout=PATIENCE)
    assert not heard, heard
    romeo.plugin["xep_0352"].send_active()
    await romeo.plugin["xep_0199"].ping(HOST, timeout=PATIENCE)
    assert heard == ["three"], heard
    await romeo.leave()
    await other.leave()


CHECKS = [
    the_capabilities_in_the_features_are_those_that_are_found,
    whom_to_turn_to_is_found,
    the_server_knows_what_time_it_is,
    a_vcard_is_kept_and_shown,
    commands_are_found_and_executed,
    an_administrator_adds_a_user_and_deletes_it,
    an_inactive_device_is_spared_until_it_is_active,
]


if __name__ == "__main__":
    asyncio.run(run(CHECKS))
