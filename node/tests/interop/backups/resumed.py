"""Restores that break off, and go on when the original has changed."""

import socket
import socketserver
from select import select
from threading import Thread

from nodes import run
from restores import shipping
from sites import TRY_LATER, Device, Site


def breaking_once(bench, site, marker):
    """The site as seen through a relay, which cuts the first connection that sends these bytes."""
    markers = [marker]

    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            with socket.create_connection(site.address("admin.listen")) as broker:
                sent = b""
                while data := (source := select([self.request, broker], [], [])[0][0]).recv(65536):
                    sent += data if source is self.request else b""
                    if markers and marker in sent:
                        return markers.clear()
                    (self.request if source is broker else broker).sendall(data)

    relay = bench.enter_context(socketserver.ThreadingTCPServer((bench.host, 0), Relay))
    Thread(target=relay.serve_forever, daemon=True).start()
    return Site(bench, site.number, "admin.listen={}:{}".format(*relay.server_address))


def check_a_restore_that_broke_off_repeats_what_was_revoked_meanwhile_or_refuses(bench):
    old, folder = shipping(bench, "registration.signed=true")
    old.add("erased", "disabled", "robbed", "reader").command("key", "add", "batch", "--quota", "5")
    for name in ("leaked", "both"):
        old.command("api-key", "add", name, "--role", "reader")
    with Device(old, "erased") as erased:
        erased.publish("state/erased", "private", retain=True)
    before = old.reached()
    old.add("between").reached()
    new, other = Site(bench, 1, f"backup.to={folder}").up(), Site(bench, 2).up()
    new.command("api-key", "add", "both", "--role", "reader")
    latest, earlier = breaking_once(bench, new, b"state/erased"), breaking_once(bench, other, b"state/erased")
    assert "goes on" in latest.attempt("restore", folder).stderr
    assert "goes on" in earlier.attempt("restore", folder, "--at", before).stderr
    new.refuses(12, "a restore is unfinished", "cluster", "promote", "--force")
    for line in ("user erase erased --yes", "user disable disabled", "user passwd robbed --password another", "api-key remove leaked",
                 "api-key remove both", f"certificate revoke --id {'ab' * 16}"):
        old.command(*line.split())
    old.add("later").reached()

    done = latest.attempt("restore", folder)
    assert done.returncode == 0 and "erased@localhost was erased" in done.stdout and "the backup now reaches" in done.stderr, done
    assert new.backup()["role"] != "awaiting" and not {"erased@localhost", "later@localhost"} & new.accounts()
    assert "Success" not in (new.login("disabled"), new.login("robbed")) and new.login("robbed", "another") == "Success"
    keys = new.command("api-key", "list")
    assert "both" in keys and "leaked" not in keys and "ab" * 16 in new.command("certificate", "list")
    with Device(new, "reader") as reader:
        reader.subscribe("state/#")
        reader.publish("state/reader", "nothing before")
        assert reader.take(1) == ["nothing before"]

    old.command("key", "revoke", "batch")
    old.reached()
    earlier.refuses(12, "was revoked, which only a new restore can repeat", "restore", folder, "--at", before)
    assert other.login("reader") == TRY_LATER


if __name__ == "__main__":
    run(globals())
