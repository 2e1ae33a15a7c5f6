"""Restores after erasures that were about another account of the same name."""

import re
from datetime import datetime, timezone

from nodes import run
from restores import shipping
from sites import Device, Site


def check_an_erasure_of_another_account_of_the_name_takes_only_what_it_has_destroyed(bench):
    def publish(account, *topics):
        with Device(old, account) as device:
            for topic in topics:
                device.publish(topic, "private", retain=True)

    old, folder = shipping(bench)
    old.add("bob", "shop")
    publish("bob", "bob/early")
    early = datetime.now(timezone.utc)
    publish("shop", "bills/anna/early", "bills/bob/early")
    wrong = old.reached()
    publish("bob", "bob/late")
    old.add("anna")
    publish("anna", "anna/late")
    publish("shop", "bills/anna/late", "bills/bob/late")
    right = old.reached()
    old.add("later").reached()
    old.kill()

    detour = Site(bench, 1, f"backup.to={folder}").up()
    detour.command("restore", folder, "--at", wrong)
    for line in ("cluster promote --force", "user erase anna --topics bills/anna/# --yes", "user remove bob --yes"):
        detour.command(*line.split())
    detour.add("bob").command("user", "erase", "bob", "--topics", "bills/bob/#", "--yes")
    detour.reached()
    detour.kill()

    new = Site(bench, 2).up()
    checked = new.command("restore", folder, "--at", right, "--check")
    told = new.json("restore", folder, "--at", right)["continuous"]
    (repeated,), (bob, anna) = told["later"], told["not_repeated"]
    # The detour has restored the last segment up to `wrong`, and a cluster without changes writes none.
    fork = re.match(r"the values of bob@localhost from before (\S+) were erased", repeated)
    assert fork and early < datetime.fromisoformat(fork[1]) <= datetime.fromisoformat(wrong), (early, wrong, told)
    assert "a later account" in bob, told
    assert anna.endswith("run `heronry user erase anna@localhost --topics 'bills/anna/#'`"), told
    assert f"NOT repeated for the restored account:\n  {bob}\n  {anna}\n" in checked, checked
    assert [it["account"] for it in new.json("user", "erasures")] == ["bob@localhost"]
    assert new.login("anna") == new.login("bob") == "Success"
    for topic in ("bob/early", "bills/anna/early", "bills/bob/early", "bob/late", "anna/late", "bills/anna/late", "bills/bob/late"):
        assert ("private" in new.attempt("topic", "items", topic, "--retained").stdout) == topic.endswith("late"), topic


if __name__ == "__main__":
    run(globals())
