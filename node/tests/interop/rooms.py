"""Rooms with slixmpp's xep_0045, xep_0313 and xep_0425, and with profanity in tmux.

Accounts juliet@localhost and romeo@localhost with the password "wherefore" must exist.
"""

import asyncio
import os
import subprocess
import tempfile
from pathlib import Path

from client import PATIENCE, Client, run
from slixmpp import JID
from slixmpp.exceptions import PresenceError


class Occupant(Client):
    """A client that keeps what is said in its room."""

    def __init__(self, options, name, room):
        super().__init__(options, name)
        self.room = JID(f"{room}@conference.localhost")
        self.said = asyncio.Queue()
        for plugin in ("xep_0004", "xep_0045", "xep_0313", "xep_0359", "xep_0421", "xep_0425"):
            self.register_plugin(plugin)
        self.muc = self.plugin["xep_0045"]
        self.add_event_handler("groupchat_message", self.said.put_nowait)

    async def enter(self, **arguments):
        """Returns its own presence, the subject, the occupants and the history."""
        return await self.muc.join_muc_wait(self.room, self.boundjid.user, timeout=PATIENCE, **arguments)

    async def create(self, **values):
        """Creates a reserved room, by submitting the whole form."""
        own, *_ = await self.enter()
        assert own["muc"]["status_codes"] == {110, 201}, own
        form = await self.muc.get_room_config(self.room, timeout=PATIENCE)
        form.set_values({f"muc#roomconfig_{name}": value for name, value in values.items()})
        await self.muc.set_room_config(self.room, form, timeout=PATIENCE)

    async def say(self, text):
        """Returns the reflection."""
        self.send_message(self.room, text, mtype="groupchat")
        return await self.hears(text)

    async def hears(self, text):
        async with asyncio.timeout(PATIENCE):
            while (message := await self.said.get())["body"] != text:
                pass
        return message

    async def is_refused(self, condition, **arguments):
        try:
            await self.enter(**arguments)
        except PresenceError as error:
            assert error.condition == condition, error.condition
        else:
            raise AssertionError(f"entered instead of {condition}")


async def a_late_occupant_gets_history_and_subject(juliet, romeo):
    await juliet.create(roomname="Balcony")
    juliet.muc.set_subject(juliet.room, "Names")
    for text in ("one", "two", "three"):
        await juliet.say(text)
    _, subject, _, history = await romeo.enter(maxstanzas=2)
    assert (subject["subject"], [message["body"] for message in history]) == ("Names", ["two", "three"])
    assert sorted(romeo.muc.get_roster(romeo.room)) == ["juliet", "romeo"]


async def passwords_and_bans_keep_users_out(juliet, romeo):
    await juliet.create(passwordprotectedroom=True, roomsecret="lark")
    await romeo.is_refused("not-authorized")
    await romeo.enter(password="lark")
    removal = asyncio.ensure_future(romeo.happens(f"muc::{romeo.room}::got_offline"))
    await juliet.muc.set_affiliation(juliet.room, "outcast", jid=JID("romeo@localhost"))
    assert await juliet.muc.get_affiliation_list(juliet.room, "outcast") == ["romeo@localhost"]
    assert 301 in (await removal)[1]["muc"]["status_codes"]
    await romeo.is_refused("forbidden", password="lark")


async def a_moderated_message_leaves_the_archive(juliet, romeo):
    await juliet.create()
    await romeo.enter()
    await romeo.say("fair")
    foul = await romeo.say("foul")
    await juliet.plugin["xep_0425"].moderate(juliet.room, foul["stanza_id"]["id"], "rude")
    results = [result async for result in romeo.plugin["xep_0313"].iterate(jid=romeo.room)]
    assert [result["mam_result"]["forwarded"]["stanza"]["body"] for result in results] == ["fair", "", ""]


async def profanity_enters_reads_and_speaks(juliet, romeo):
    await juliet.create()
    await juliet.say("wherefore art thou")
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home:
        host, port = romeo.address
        accounts = Path(home, ".local/share/profanity/accounts")
        accounts.parent.mkdir(parents=True)
        settings = f"jid=romeo@localhost\npassword=wherefore\nserver={host}\nport={port}\ntls.policy=trust"
        accounts.write_text(f"[romeo]\nenabled=true\nmuc.nick=montague\n{settings}\n")
        environment = {"HOME": home, "PATH": os.environ["PATH"], "LANG": "C.UTF-8"}

        def tmux(*arguments):
            command = ["tmux", "-S", f"{home}/tmux", *arguments]
            return subprocess.run(command, env=environment, check=True, capture_output=True, text=True).stdout

        async def shows(text):
            for _ in range(PATIENCE * 10):
                if text in (screen := tmux("capture-pane", "-p")):
                    return
                await asyncio.sleep(0.2)
            raise AssertionError(f"no {text!r} on this screen:\n{screen}")

        tmux("new-session", "-d", "-x", "200", "-y", "50", "profanity", "--account", "romeo")
        try:
            await shows("logged in successfully")
            tmux("send-keys", f"/join {juliet.room}", "Enter")
            await shows("wherefore art thou")
            tmux("send-keys", "call me but love", "Enter")
            assert (await juliet.hears("call me but love"))["mucnick"] == "montague"
            await juliet.muc.set_role(juliet.room, "montague", "none", reason="good night")
            await shows("good night")
        finally:
            tmux("kill-server")


CHECKS = (
    a_late_occupant_gets_history_and_subject,
    passwords_and_bans_keep_users_out,
    a_moderated_message_leaves_the_archive,
    profanity_enters_reads_and_speaks,
)


def in_a_room(check):
    async def checked(options):
        occupants = [Occupant(options, name, check.__name__) for name in ("juliet", "romeo")]
        for occupant in occupants:
            assert await occupant.log_in() == "session_start"
        await check(*occupants)
        for occupant in occupants:
            await occupant.leave()

    checked.__name__ = check.__name__
    return checked


if __name__ == "__main__":
    asyncio.run(run([in_a_room(check) for check in CHECKS]))
