"""Standbys that follow a backup in S3, and their promotion."""

import json

from nodes import PASSWORD, run, until
from sites import TRY_LATER, Device, Site, encrypted_s3, has_all, populate, web_server
from streams import WebSocket

URL = "s3://bucket/site"


def failures(site):
    return {point["name"] for point in json.loads(site.attempt("doctor", "--json").stdout)["points"] if point["result"] == "fail"}


def check_a_rehearsal_changes_nothing_and_a_planned_switch_loses_nothing(bench):
    settings, (target, posted) = [f"backup.to={URL}", *encrypted_s3(bench)], web_server(bench, "payload")
    original = Site(bench, 0, *settings).up().with_accounts()
    original.reached()
    drill, standby = (Site(bench, number, *settings).up() for number in (1, 2))
    for site in (drill, standby):
        assert site.json("restore", URL, "--follow")["role"] == "standby"
    populate(original)
    with Device(original, "romeo") as exact:
        exact.subscribe("exact", 2)
    original.command("sink", "add", "web", "--stream", "readings", "--to", target)
    until(lambda: original.json("sink", "list")[0]["lag"] == 0 and posted == list("abcd"))
    original.reached()
    assert standby.login("meter") == TRY_LATER and f"standby of {URL}, up to" in standby.command("status")
    assert failures(standby) <= failures(original)
    standby.refuses(12, "is a standby", "user", "add", "early", "--password", PASSWORD)

    assert not drill.json("cluster", "promote", "--rehearsal")["fenced"]
    has_all(drill)
    assert drill.json("sink", "list")[0]["paused"] and original.login("meter") == "Success"

    standby.kill()
    standby.up()
    with Device(original, "meter") as meter:
        meter.publish("last", "word", retain=True)
        assert standby.json("cluster", "promote")["handed_over"]
        until(lambda: not meter.client.is_connected())
    assert original.login("meter") == TRY_LATER and "fenced" in original.attempt("status").stdout
    has_all(standby)
    with Device(standby, "meter") as meter:
        meter.subscribe("last")
        assert meter.take(1) == ["word"]
    # Only a cluster that may have missed something has a client forget its packet identifiers.
    with Device(standby, "romeo") as exact, Device(drill, "romeo") as unsure:
        assert exact.has_session and not unsure.has_session
    WebSocket(standby).log_in()
    until(lambda: posted == list("abcde"))
    standby.reached()


def check_a_cluster_that_could_not_serve_is_refused_as_a_standby(bench):
    folder, secret = str(bench.directory / "backup"), f"gateway.secret={'s' * 32}"
    (bench.directory / "provider").write_text("p" * 32)
    provider = ["trust.enabled=true", f"trust.secret_file={bench.directory}/provider"]
    original = Site(bench, 0, f"backup.to={folder}", secret, *provider).up().add("meter")
    original.reached()
    original.refuses(12, "a standby is made of a new one", "restore", folder, "--follow")
    original.refuses(12, "is no standby", "cluster", "promote")
    lacks = {"`gateway.secret`": provider, "`trust.secret_file`": [secret], "shards = 2": [secret, *provider, "limits.group.shards=3"]}
    for number, (words, settings) in enumerate(lacks.items(), 1):
        Site(bench, number, *settings).up().refuses(12, words, "restore", folder, "--follow")
    Site(bench, 4, secret, *provider).up().command("restore", folder, "--follow")


def check_a_standby_without_its_store_is_promoted_only_by_force(bench):
    folder = bench.directory / "backup"
    original, standby = Site(bench, 0, f"backup.to={folder}").up(), Site(bench, 1).up()
    populate(original)
    original.command("api-key", "add", "both", "--role", "reader")
    original.reached()
    original.kill()
    standby.command("domain", "add", "new.example")
    standby.command("stream", "add", "early", "--topics", "early/#")
    for name in ("both", "own"):
        standby.command("api-key", "add", name, "--role", "reader")
    lost = [line.split(": ")[1] for line in standby.json("restore", str(folder), "--follow")["conflicts"]]
    assert lost == ["the domain new.example", "the stream early of localhost", "the API key both"], lost
    assert standby.json("restore", str(folder), "--follow")["conflicts"] == []
    folder.rename(bench.directory / "gone")
    folder.touch()
    standby.refuses(12, "--force", "cluster", "promote")
    assert standby.login("meter") == TRY_LATER
    assert "NOT fenced" in standby.command("cluster", "promote", "--force")
    has_all(standby)


if __name__ == "__main__":
    run(globals())
