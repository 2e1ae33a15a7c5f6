"""recover.py --heronry PROGRAM: checks that each way back from a disaster has what record.py has stored, which is every kind of row."""

import shutil

import use
from areas.trust import may_read
from clients import FLEET, HOST, PLANT, Bench, Mqtt, Node, backing_up, isolate, reached, run, until


def shipping(bench: Bench) -> tuple[Node, str]:
    """A broker with the release's data that continues the release's backup."""
    with backing_up(bench) as backup:
        shutil.unpack_archive(use.RELEASE / "backup.tar.gz", bench.directory)
        node = use.start(bench, 30)
    # The edge that hung during the recording.
    until(lambda: node.attempt("cluster", "evict", f"{HOST}:5316").returncode == 0)
    node.command("cluster", "upgrade")
    return node, backup


def replace(node: Node) -> None:
    """Puts an empty broker in its place."""
    reached(node)
    node.kill()
    shutil.rmtree(node.data)
    node.start().ready()


def has_all(node: Node) -> None:
    use.rooms(node)
    use.things(node)
    assert Mqtt(node.bench, "sleeper-0").message() == ("firmware", use.FIRMWARE)
    for area in use.STORED_AREAS:
        area.find_lasting(node, use.NOTES)


def check_the_released_backup_has_all(bench: Bench) -> None:
    with backing_up(bench) as backup:
        shutil.unpack_archive(use.RELEASE / "backup.tar.gz", bench.directory)
    node = use.later(bench, 30).start().ready()
    node.command("restore", backup)
    has_all(node)


def check_a_standby_has_all(bench: Bench) -> None:
    node, backup = shipping(bench)
    replace(node)
    node.command("restore", backup, "--follow")
    node.command("cluster", "promote")
    use.what_never_expires(node)
    use.gateways(bench)
    has_all(node)


def check_a_rescue_has_all(bench: Bench) -> None:
    node, rescued = shipping(bench)[0], str(bench.directory / "rescued")
    replace(node)
    shutil.unpack_archive(use.RELEASE / "data.tar.gz", bench.directory / "disk")
    node.command("backup", rescued, "--from-data", str(bench.directory / "disk/data"))
    node.command("restore", rescued)
    has_all(node)


def check_the_domains_together_have_all(bench: Bench) -> None:
    node, backup = shipping(bench)
    replace(node)
    for domain in ("acme.example", PLANT, FLEET, "localhost"):
        node.command("restore", backup, "--domain", domain)
    has_all(node)


def check_an_ended_contract_stays_ended(bench: Bench) -> None:
    node, backup = shipping(bench)
    before, contract, identity = reached(node), use.NOTES["contract"], use.NOTES["identity"]
    assert may_read(node, "lat")
    node.command("trust", "contract", "end", contract)
    node.command("trust", "identity", "compromised", identity)
    replace(node)
    # The command takes the services from the broker.
    node.flags = [f"--data={node.data}", "--set=admin.listen={}:{}".format(*node.address("admin.listen"))]
    assert f"the contract {contract} was ended" in node.command("restore", backup, "--at", before)
    assert not may_read(node, "lat") and "compromised" in node.command("trust", "identity", "show", identity)


if __name__ == "__main__":
    isolate()
    run(globals())
