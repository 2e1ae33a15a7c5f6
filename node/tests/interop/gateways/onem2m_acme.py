"""ACME CSE answers the same requests as Heronry does, and exchanges values with it."""

import subprocess
from pathlib import Path

from bench import PASSWORD, Bench, run, until
from m2m_clients import APPLICATION, PORT, Mca, rules, single

ACME_PORT = PORT + 1
# ACME looks up the machine's own name when it starts. Answering that here keeps the check away from DNS.
LAUNCH = "import socket; socket.gethostbyname = socket.getfqdn = lambda name: '{host}'; from acmecse.__main__ import main; main()"
CONFIGURATION = """
[basic.config]
cseType=IN
cseID=id-heronry
cseName=heronry
adminID=CAdmin
networkInterface={host}
cseHost={host}
httpPort={port}
databaseType=memory
logLevel=off
[textui]
enable=false
[webui]
enable=false
"""


def start_acme(bench: Bench) -> None:
    """With the names of Heronry's CSE, so that both have the same addresses."""
    installer = [
        Path(__file__).parents[4] / "tools/venv.sh",
        Path(__file__).with_name("acme-requirements.txt").resolve(),
    ]
    python = subprocess.check_output(installer, text=True).strip()
    (bench.directory / "acme.ini").write_text(CONFIGURATION.format(host=bench.host, port=ACME_PORT))
    command = [python, "-c", LAUNCH.format(host=bench.host), "--headless", "--no-remote-cse"]
    process = bench.spawn(command, cwd=bench.directory, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)

    def is_ready() -> bool:
        assert process.poll() is None, "ACME has ended"
        try:
            return Mca(bench, "Admin", ACME_PORT).attempt("GET", "")[0] == 2000
        except (OSError, TypeError, ValueError):
            return False

    until(is_ready)


def same_resources(mca: Mca) -> None:
    assert mca.create("", "ae", rn="lamp", **APPLICATION)["aei"] == "Cjuliet"
    mca.create("", "ae", 4117, rn="again", **APPLICATION)
    container = mca.create("/Cjuliet", "cnt", rn="a", mni=2, lbl=["red"])
    mca.create("lamp", "cnt", 4105, rn="a")
    mca.get("lamp/a/la", 4004)
    for name, content in [("x", "1"), ("y", "22"), ("z", "333")]:
        assert mca.create("lamp/a", "cin", rn=name, con=content)["cs"] == len(content)
    for address in ["lamp/a", "/-/lamp/a", "/~/id-heronry/heronry/lamp/a", f"/{container['ri']}"]:
        assert mca.get(address).items() >= {"rn": "a", "ty": 3, "cni": 2, "cbs": 5, "mni": 2}.items()
    assert [mca.get(f"lamp/a/{name}")["con"] for name in ("ol", "la", "y")] == ["22", "333", "22"]
    assert mca.get("lamp/a/y")["pi"] == container["ri"]
    mca.get("lamp/a/x", 4004)
    mca.create("lamp/a", "cin", 4105, rn="z", con="again")
    mca.create("lamp", "cin", 4108, con="1")
    mca.update("lamp/a/z", "cin", 4005, con="1")
    mca.update("lamp/a", "cnt", 4000, cni=1)
    mca(2002, "DELETE", "lamp/a/la")
    assert mca.contents("lamp/a") == ["22"]


def same_discovery_groups_and_rights(mca: Mca, other: Mca) -> None:
    mca.create("lamp", "cnt", rn="b")
    both = ["heronry/lamp/a", "heronry/lamp/b"]
    assert mca.get("lamp?fu=1&lbl=red") == both[:1]
    assert sorted(mca.get("lamp?fu=1&ty=3")) == both
    assert len(mca.get("lamp?fu=1&ty=3&ofst=2")) == 1
    [child] = mca.get("lamp?rcn=6&lbl=red")["rrf"]
    assert (child["nm"], child["typ"], child["val"].removeprefix("/id-heronry/")) == ("a", 3, both[0])
    assert mca.create("lamp", "grp", rn="g", mt=3, mnm=5, mid=both)["cnm"] == 2
    assert [each["rsc"] for each in mca.create("lamp/g/fopt", "cin", 2000, con={"on": True})["m2m:rsp"]] == [2001] * 2
    assert [each["pc"]["m2m:cin"]["con"] for each in mca.get("lamp/g/fopt/la")["m2m:rsp"]] == [{"on": True}] * 2

    other.create("", "ae", rn="reader", **APPLICATION)
    policy = mca.create("lamp", "acp", rn="p", pv=rules(Cjuliet=63, Cromeo=2), pvs=rules(Cjuliet=63))
    mca.update("lamp/a", "cnt", acpi=[policy["ri"]])
    other.get("lamp/a/la")
    other.create("lamp/a", "cin", 4103, con="1")
    mca.update("lamp/p", "acp", pv=rules(Cjuliet=63))
    other.get("lamp/a/la", 4103)
    mca(2002, "DELETE", "lamp")
    mca.get("lamp/b", 4004)


def check_acme(bench: Bench) -> None:
    start_acme(bench)
    ours, theirs = Mca(bench), Mca(bench, "Admin", ACME_PORT)
    policy = theirs.create("", "acp", pv=rules(Cheronry=3, CAdmin=63), pvs=rules(CAdmin=63))
    theirs.create("", "cnt", rn="power", acpi=[policy["ri"]])
    remote = [f"url=http://{bench.host}:{ACME_PORT}/heronry", "name=acme", "account=juliet", f"password={PASSWORD}"]
    remote += ["export=plant/7/temp", "import=power"]
    single(
        bench, f"gateway.onem2m.public_url=http://{bench.host}:{PORT}", *(f"gateway.onem2m.remote.{s}" for s in remote)
    )
    for port in (ACME_PORT, PORT):
        same_resources(Mca(bench, port=port))
        same_discovery_groups_and_rights(Mca(bench, port=port), Mca(bench, "romeo", port))

    def imported() -> bool:
        theirs.create("power", "cin", con="230")
        return "230" in (ours.contents("acme/power") or [])

    until(imported)

    exported = "heronry/plant/7/temp"

    def exported_values(count: int) -> list[str] | None:
        """ACME lists an instance before it has given it a `ct`, and counts it afterwards."""
        until(lambda: (answer := theirs.attempt("GET", exported))[0] == 2000 and answer[1].get("cni") == count)
        return theirs.contents(exported)

    assert exported_values(0) == []
    ours.create("plant/7/temp", "cin", con="21.5")
    ours.create("plant/7/temp", "cin", con="/wA=", cnf="application/cbor:2")
    assert exported_values(2) == ["21.5", "/wA="]
    theirs(2002, "DELETE", "heronry")
    ours.create("plant/7/temp", "cin", con="22")
    assert exported_values(1) == ["22"]


run(globals())
