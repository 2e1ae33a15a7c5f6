"""Restores from a continuous backup, from a single one in S3, and from disks."""

import json
import re
import shutil
import socket

from nodes import PATIENCE, port, run, until
from sites import TRY_LATER, WRONG_PASSWORD, Device, Site, ask_gateway, encrypted_s3, gateway_settings, has_all, populate, three, web_server


def shipping(bench, *settings):
    folder = str(bench.directory / "backup")
    return Site(bench, 0, f"backup.to={folder}", *settings).up(), folder


def check_both_kinds_of_backup_come_back_from_s3_and_only_with_their_key(bench):
    s3 = encrypted_s3(bench)
    old = Site(bench, 0, "backup.to=s3://bucket/all", *s3).up()
    populate(old)
    old.command("ban", "add", "127.9.9.0/24")
    old.refuses(2, "is neither", "backup", "s3:/bucket/one")
    old.command("backup", "s3://bucket/one")
    old.refuses(2, "has a backup already", "backup", "s3://bucket/one")
    old.reached()
    assert old.metric("heronry_backup_objects_total") > 0 and old.metric("heronry_backup_reach_timestamp_seconds") > 0
    old.kill()
    (bench.directory / "other").write_text("1e" * 32)
    for number, url in enumerate(["s3://bucket/all", "s3://bucket/one"], 1):
        new = Site(bench, number, "limits.group.shards=3", "backup.await_restore=true", *s3).up()
        Site(bench, number, s3[0]).refuses(2, "is encrypted: set", "restore", url)
        Site(bench, number, s3[0], f"backup.key_file={bench.directory}/other").refuses(2, "another key", "restore", url)
        assert new.login("meter") == TRY_LATER
        assert new.json("restore", url)["accounts"] == 3
        has_all(new)
        assert new.login("stranger") == WRONG_PASSWORD and "127.9.9.0/24" in new.command("ban", "list")
        assert not list(new.data.glob("heronry-work*"))


def check_publishers_keep_their_order_in_other_shards_after_a_split(bench):
    old, folder = shipping(bench)
    meters = [f"meter{number}" for number in range(8)]
    old.add("worker", *meters).command("stream", "add", "readings", "--topics", "readings/#")
    old.command("consumer", "add", "readings", "billing", "--ordered")

    def report(site, first):
        for name in meters:
            with Device(site, name) as meter:
                meter.publish(f"readings/{name}", *(f"{name} {number:02}" for number in range(first, first + 5)))

    report(old, 0)
    old.command("cluster", "split", "--shards", "4")
    report(old, 5)
    old.reached()
    new = Site(bench, 1, "limits.group.shards=3").up()
    new.command("restore", folder)
    report(new, 10)
    with Device(new, "worker") as worker:
        worker.subscribe("$queue/readings/billing/#")
        got = sorted(worker.take(120), key=lambda reading: reading.split()[0])
    assert got == [f"{name} {number:02}" for name in meters for number in range(15)]


def check_an_earlier_time_lets_nobody_back_in_and_sends_no_command(bench):
    old, folder = shipping(bench)
    populate(old.add("erased", "disabled", "robbed", "pump"))
    key = old.json("api-key", "add", "leaked", "--role", "reader")["secret"]
    with Device(old, "erased") as erased, Device(old, "pump") as pump:
        erased.publish("state/erased", "private", retain=True)
        pump.subscribe("do/pump")
    old.command("command", "send", "pump", "--topic", "do/pump", "--payload", "open", "--no-answer")
    old.command("thing", "add", "lamp", "MODEL=lamp", "KEY=7f3a9c1e55d2")
    old.command("rollout", "add", "lamps", "MODEL=lamp", "--document", "{}")
    before = old.reached()
    for line in ("user erase erased --yes", "user disable disabled", "user passwd robbed --password another", "api-key remove leaked",
                 f"certificate revoke --id {'ab' * 16}", "user delete away", "stream remove readings --yes"):
        old.command(*line.split())
    old.add("later").reached()

    def takes_key(site):
        return site.http("admin.listen", "GET", "/api/v1/status", headers={"Authorization": f"Bearer {key}"}).status == 200

    new = Site(bench, 1).up()
    told = new.json("restore", folder, "--at", before)["continuous"]
    assert (len(told["later"]), told["paused_devices"], len(told["paused_rollouts"])) == (5, 1, 1), told
    assert not {"erased@localhost", "later@localhost"} & new.accounts() and not takes_key(new)
    assert "Success" not in (new.login("disabled"), new.login("robbed")) and new.login("robbed", "another") == "Success"
    assert "ab" * 16 in new.command("certificate", "list") and new.json("rollout", "show", "lamps")["state"] == "paused"
    has_all(new)
    with Device(new, "pump") as pump:
        pump.subscribe("state/erased")
        pump.publish("do/pump", "nothing before")
        assert pump.take(1) == ["nothing before"]
        new.command("command", "resume")
        assert pump.take(1) == ["open"]

    plain = Site(bench, 2).up()
    assert "NOT repeated:\n  erased@localhost was erased" in plain.command("restore", folder, "--at", before, "--without-later")
    assert {plain.login(name) for name in ("erased", "disabled", "robbed")} == {"Success"} and takes_key(plain)


def check_tokens_and_registration_keys_stay_revoked_but_those_of_a_removed_account_return(bench):
    settings = [*gateway_settings(bench), "registration.signed=true"]
    old, folder = shipping(bench, *settings)
    old.add("robbed", "removed").command("key", "add", "batch", "--quota", "5")
    made = [json.load(ask_gateway(bench, name, "POST /tokens", {})) for name in ("robbed", "robbed", "removed")]
    before = old.reached()
    assert ask_gateway(bench, "robbed", f"DELETE /tokens/{made[0]['id']}").status == 204
    old.command("key", "revoke", "batch")
    old.command("user", "delete", "removed")
    old.reached()
    old.kill()
    new = Site(bench, 1, *settings).up()
    assert len(new.json("restore", folder, "--at", before)["continuous"]["later"]) == 2
    until(lambda: ask_gateway(bench, made[1]["token"], "GET /tokens").status == 200)
    assert [ask_gateway(bench, it["token"], "GET /tokens").status for it in made] == [401, 200, 200]
    assert "revoked" in new.command("key", "list")


def check_a_cluster_that_was_set_up_gets_what_the_backup_has_and_says_what_it_loses(bench):
    def set_up(site, word):
        (path := bench.directory / "cluster.toml").write_text(f"""
            [[domain]]
            name = "localhost"
            policy = "rule = [{{ who = ['*'], allow = ['publish'], topics = ['{word}/#'] }}]"
            quotas = {{ topics = {len(word)} }}
            schema = [{{ name = "both", text = '{{"title": "{word}"}}' }}, {{ name = "{word}", text = "{{}}" }}]
            stream = [{{ name = "readings", topics = ["{word}/#"] }}]
            consumer = [{{ stream = "readings", name = "{word}" }}]
        """)
        site.command("apply", str(path))
        site.command("api-key", "add", "deploy", "--role", "reader")
        return site

    backup = str(bench.directory / "monday")
    set_up(Site(bench, 0).up(), "old").command("backup", backup)
    new = set_up(Site(bench, 1).up(), "newer")
    assert sorted(new.json("restore", backup)["conflicts"]) == [
        "left out, because this cluster has one of that name: the API key deploy",
        "removed with its stream: the consumer newer of localhost",
        *(f"replaced by the backup's: the {it} of localhost" for it in ("policy", "schema both", "settings", "stream readings")),
    ]
    assert "old/#" in new.command("policy", "show") and "old" in new.command("schema", "show", "both")
    assert all(name in new.command("schema", "list") for name in ("old", "newer"))
    assert new.json("restore", backup)["conflicts"] == []


def check_a_removed_domain_comes_back_alone(bench):
    site, folder = shipping(bench, "backup.mark_interval=2s")
    for domain in ("acme.example", "other.example"):
        site.command("domain", "add", domain)
        populate(site, domain)
    site.command("api-key", "add", "of-acme", "--role", "reader", "--domain", "acme.example")
    before = site.add("gone", "disabled@acme.example").reached()
    site.command("user", "delete", "gone@localhost")
    site.reached()
    site.refuses(12, "has that domain", "restore", folder, "--domain", "acme.example")
    site.refuses(2, "has no domain", "restore", folder, "--domain", "acne.example")
    site.reached()
    site.command("user", "disable", "disabled@acme.example")
    site.command("domain", "remove", "acme.example", "--yes")
    with Device(site, "meter@other.example") as bystander:
        assert site.json("restore", folder, "--at", before, "--domain", "acme.example")["accounts"] == 4
        bystander.publish("still", "connected")
    assert "gone@localhost" not in site.accounts() and site.login("disabled@acme.example") != "Success"
    assert "of-acme" in site.command("api-key", "list")
    site.kill()
    has_all(site.up(), "acme.example")
    has_all(site, "other.example")


def owners(site):
    return {thing["address"]: thing["owner"] or None for thing in site.json("thing", "list")}


def check_a_restored_domain_gives_nothing_to_the_next_account_of_a_name(bench):
    (site, folder), single = shipping(bench), str(bench.directory / "monday")
    site.command("domain", "add", "acme.example")
    site.add("anna", "carl", "dora", "zoe@acme.example", "gw", *(f"{name}@acme.example" for name in ("annas", "carls", "doras")))
    for thing, owner in [("gw", "zoe@acme.example"), *((f"{name}s@acme.example", f"{name}@localhost") for name in ("anna", "carl", "dora"))]:
        site.command("thing", "add", thing, f"SN={thing}", "KEY=7f3a9c1e55d2", "--owner", owner)
    site.command("thing", "rule", "doras@acme.example", "allow", "read", "anna@localhost")
    site.command("backup", single)
    before = site.reached()
    site.command("domain", "remove", "acme.example", "--yes")
    site.command("user", "erase", "anna@localhost", "--yes")
    site.command("user", "delete", "carl@localhost")
    site.command("user", "passwd", "dora@localhost", "--password", "another")
    site.add("anna")
    # The continuous backup knows of the erasure, and repeats it.
    for source, missed in (([single], ("anna", "carl")), ([folder, "--at", before], ("carl",))):
        said = site.json("restore", *source, "--domain", "acme.example")
        assert [line.split(": ")[1].split(";")[0] for line in said["conflicts"]] == [
            "the thing gw@localhost of zoe@acme.example",
            *(f"the rights of {name}@localhost in acme.example" for name in missed),
            *(f"the thing {name}s@acme.example of {name}@localhost" for name in missed),
        ]
        assert "anna" in missed or "annas@acme.example" in said["continuous"]["disowned"][0]
        assert owners(site) == {"gw@localhost": None, "annas@acme.example": None, "carls@acme.example": None, "doras@acme.example": "dora@localhost"}
        assert "anna" not in site.command("thing", "rules", "doras@acme.example")
        site.command("domain", "remove", "acme.example", "--yes")


def check_rights_wait_for_an_absent_domain_and_go_to_no_namesake(bench):
    old, monday, tuesday = Site(bench, 0).up(), str(bench.directory / "monday"), str(bench.directory / "tuesday")
    for domain in ("acme.example", "homes.example"):
        old.command("domain", "add", domain)
    owned = {"annas@acme.example": "anna@homes.example", "carls@acme.example": "carl@homes.example", "doras@acme.example": "dora@localhost"}
    for thing, owner in owned.items():
        old.add(thing, owner).command("thing", "add", thing, f"SN={thing}", "KEY=7f3a9c1e55d2", "--owner", owner)
    old.command("backup", monday)
    old.command("user", "delete", "carl@homes.example")
    old.add("carl@homes.example").command("backup", tuesday)
    old.kill()

    def with_acme(number):
        site = Site(bench, number).up()
        said = site.json("restore", monday, "--domain", "acme.example")["conflicts"]
        assert len(said) == 3 and all("placeholder" in line for line in said) and owners(site) == owned
        return site

    site, accounts = with_acme(1), bench.directory / "accounts.csv"
    accounts.write_text("jid,password\ndora@localhost,new\n")
    for way in (["add", "dora", "--password", "new"], ["passwd", "dora", "--password", "new"], ["import", str(accounts)], ["enable", "dora"]):
        assert site.attempt("user", *way).returncode != 0, way
    site.command("user", "delete", "dora@localhost")
    site.command("user", "erase", "anna@homes.example", "--yes")
    site.add("dora")
    until(lambda: owners(site) == {**dict.fromkeys(owned), "carls@acme.example": "carl@homes.example"})
    site.command("domain", "remove", "acme.example", "--yes")
    assert site.accounts() == {"dora@localhost"}
    site.kill()

    site = with_acme(2)
    site.command("domain", "add", "homes.example")
    site.command("domain", "remove", "homes.example", "--yes")
    said = site.json("restore", tuesday, "--domain", "homes.example")["conflicts"]
    assert [line.split(": ")[1] for line in said if line.startswith("removed")] == ["the rights of carl@homes.example in other domains"]
    assert [site.login(f"{name}@homes.example") for name in ("anna", "carl")] == ["Success"] * 2
    site.command("restore", monday, "--domain", "localhost")
    assert site.login("dora") == "Success" and owners(site) == {**owned, "carls@acme.example": None}


def check_a_repeated_erasure_names_the_things_that_it_disowns(bench):
    old, folder = shipping(bench)
    for name in ("anna", "dora"):
        old.add(name, f"{name}s").command("thing", "add", f"{name}s", f"SN={name}", "KEY=7f3a9c1e55d2", "--owner", name)
    before = old.reached()
    old.command("thing", "disown", "annas")
    old.command("user", "erase", "anna", "--yes")
    old.reached()
    old.kill()
    new = Site(bench, 1).up()
    [line] = new.json("restore", folder, "--at", before)["continuous"]["disowned"]
    assert "the thing annas@localhost of anna@localhost; import it again" in line
    assert owners(new) == {"annas@localhost": None, "doras@localhost": "dora@localhost"}


def check_devices_of_an_added_domain_try_later_until_the_restore(bench):
    old, folder = shipping(bench)
    old.command("domain", "add", "acme.example")
    old.add("meter@acme.example").reached()
    old.kill()

    def answers(site, domain):
        with socket.create_connection((bench.host, port(site.number, "edge.c2s")), PATIENCE) as xmpp:
            xmpp.sendall(f"<stream:stream to='{domain}' version='1.0' xmlns:stream='http://etherx.jabber.org/streams'></stream:stream>".encode())
            errors = re.findall(r"<stream:error><([a-z-]+)", xmpp.makefile().read())
        return site.login(f"meter@{domain}"), errors, ask_gateway(bench, f"meter@{domain}", "GET /tokens").status

    for number, setting in enumerate([f"backup.to={folder}", "backup.await_restore=true"], 1):
        new = Site(bench, number, setting, *gateway_settings(bench)).up()
        assert answers(new, "acme.example") == (TRY_LATER, ["resource-constraint"], 503)
        new.command("restore", folder)
        assert answers(new, "acme.example")[:2] == ("Success", [])
        until(lambda site=new: answers(site, "acne.example") == (WRONG_PASSWORD, ["host-unknown"], 401))
        new.kill()


def check_a_domain_brings_its_webhooks_and_psk_identities(bench):
    (old, folder), (url, topics) = shipping(bench, *gateway_settings(bench)), web_server(bench, "topic")
    owner, psk = "owner@acme.example", {"psk_identity": "urn:imei:1", "psk_key_hex": "00" * 16}
    old.command("domain", "add", "acme.example")
    old.add(owner)
    assert ask_gateway(bench, owner, "POST /tokens", psk).status == 201
    assert ask_gateway(bench, owner, "PUT /webhooks/alarms", {"url": url, "topics": ["alarms"]}).status < 300
    old.reached()
    old.kill()
    new = Site(bench, 1, *gateway_settings(bench)).up()
    new.command("restore", folder, "--domain", "acme.example")
    assert ask_gateway(bench, owner, "POST /tokens", psk).status == 409
    # A running gateway looks for jobs only once a minute.
    new.kill()
    with Device(new.up(), owner) as device:
        device.publish("alarms", "fire")
    until(lambda: topics == ["alarms"])


def check_bad_objects_and_times_are_refused_before_anything_is_written(bench):
    old, folder = shipping(bench)
    old.reached()
    populate(old)
    old.reached()
    old.kill()
    new = Site(bench, 1).up()
    assert len(new.json("restore", folder, "--check")["times"]) == 1
    new.refuses(2, "does not have 2001", "restore", folder, "--at", "2001-01-01T00:00:00Z")
    new.refuses(2, "before 2101", "restore", folder, "--at", "2101-01-01T00:00:00Z")
    for path in (sorted(bench.directory.glob("backup/log/*/*"))[-2], next(bench.directory.glob("backup/base/*/*"))):
        whole = path.read_bytes()
        for content in (None, whole[:-1], whole[:-1] + bytes([whole[-1] ^ 1])):
            path.write_bytes(content) if content else path.unlink()
            for flags in ([], ["--check"]):
                new.refuses(4, f"{path} is {'cut or altered' if content else 'missing'}", "restore", folder, *flags)
        path.write_bytes(whole)
    assert new.accounts() == set()
    new.command("restore", folder)
    has_all(new)


def check_a_store_that_was_emptied_gets_a_new_base(bench):
    old, folder = shipping(bench)
    populate(old)
    old.reached()
    shutil.move(folder, bench.directory / "gone")
    until(lambda: (old.backup()["gap"] or {}).get("until"))
    before = old.reached()
    old.add("later").reached()
    assert old.metric("heronry_backup_gaps_total") == 1
    new = Site(bench, 1).up()
    checked = new.attempt("restore", folder, "--check", "--json")
    assert checked.returncode == 0 and "the store has lost objects" in checked.stderr, checked
    [times] = new.json("restore", folder, "--check")["times"]
    assert times["from"][:19] == old.backup()["gap"]["until"][:19]
    assert new.json("restore", folder, "--at", before)["accounts"] == 3
    has_all(new)


def check_a_second_cluster_leaves_a_path_alone(bench):
    first, folder = shipping(bench)
    first.add("first").reached()
    Site(bench, 1).up().add("second").kill()
    second = Site(bench, 1, f"backup.to={folder}").up()
    until(lambda: "another cluster" in (second.backup().get("problem") or ""))
    assert second.attempt("status").returncode == 1 and second.login("second") == "Success"
    first.reached()
    empty = Site(bench, 2, f"backup.to={folder}").up()
    assert empty.login("first") == TRY_LATER
    empty.command("restore", folder)
    assert empty.accounts() == {"first@localhost"} and empty.login("first") == "Success"
    empty.command("cluster", "promote", "--force")
    empty.reached()
    until(lambda: first.login("first") == TRY_LATER)


def check_the_disk_of_the_last_of_three_nodes_is_rescued(bench):
    last, *lost = three(bench)
    lost[0].kill()
    until(lambda: last.attempt("user", "list").returncode == 0)
    populate(last)
    lost[1].kill()
    new, backup = Site(bench, 3).up(), str(bench.directory / "rescued")
    new.refuses(2, "name each stopped node once", "backup", backup, "--from-data", str(last.data))
    new.refuses(2, "no data directory", "backup", backup, "--from-data", str(bench.directory))
    last.kill()
    assert new.json("backup", backup, "--from-data", str(last.data))["rescue"] == {"missing": [], "may_be_behind": [0, 1]}
    both = new.json("backup", f"{backup}-2", "--from-data", str(lost[0].data), str(last.data))
    assert (both["accounts"], both["rescue"]["may_be_behind"]) == (3, [])
    new.command("restore", backup)
    has_all(new)


if __name__ == "__main__":
    run(globals())
