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


def check_a_restore_that_broke_off_goes_on_unless_something_was_revoked_meanwhile(bench):
    old, folder = shipping(bench)
    old.add("erased", "robbed").command("api-key", "add", "leaked", "--role", "reader")
    with Device(old, "erased") as erased:
        erased.publish("state/erased", "private", retain=True)
    before = old.reached()
    old.command("user", "passwd", "robbed", "--password", "second")
    old.reached()
    sites = [Site(bench, 1, f"backup.to={folder}").up(), Site(bench, 2).up(), Site(bench, 3).up()]
    latest, earlier, outdated = (breaking_once(bench, site, b"state/erased") for site in sites)
    assert "goes on" in latest.attempt("restore", folder).stderr
    for site in (earlier, outdated):
        assert "goes on" in site.attempt("restore", folder, "--at", before).stderr
    sites[0].refuses(12, "a restore is unfinished", "cluster", "promote", "--force")

    old.add("later").reached()
    done = latest.attempt("restore", folder)
    assert done.returncode == 0 and "the backup now reaches" in done.stderr, done
    assert sites[0].backup()["role"] != "awaiting" and "later@localhost" not in sites[0].accounts()
    earlier.command("restore", folder, "--at", before)
    assert sites[1].login("robbed", "second") == "Success"

    for line in ("user erase erased --yes", "api-key remove leaked", "user passwd robbed --password third"):
        old.command(*line.split())
    old.reached()
    done = outdated.attempt("restore", folder, "--at", before)
    named = ("erased@localhost was erased", "the key leaked was removed", "robbed@localhost got another password")
    assert done.returncode == 12 and all(words in done.stderr for words in named), done
    assert sites[2].login("erased") == TRY_LATER


if __name__ == "__main__":
    run(globals())
