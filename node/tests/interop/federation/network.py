"""The network of a federation test: namespaces of its own, a certificate authority, and a validating name server on loopback."""

import asyncio
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Coroutine
from pathlib import Path

PATIENCE = 90  # seconds for anything that has to happen
HERE = Path(__file__).resolve().parent
NEW_KEY = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"


def run_isolated(main: Callable[[], Coroutine]) -> None:
    """Runs `main` in a temporary directory, with loopback as its only network. Every process that it starts ends with it."""
    if "FEDERATION_DIRECTORY" in os.environ:
        os.chdir(os.environ["FEDERATION_DIRECTORY"])
        Path("resolv.conf").write_text("nameserver 127.0.0.1\n")
        shell("ip link set lo up; mount --bind resolv.conf /etc/resolv.conf")
        shell(f"touch index; openssl req -x509 {NEW_KEY} -keyout ca.key -out ca.pem -subj /CN=authority")
        return asyncio.run(main())
    user = [] if os.geteuid() == 0 else ["--user", "--map-root-user"]
    unshare = ["unshare", *user, "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]
    with tempfile.TemporaryDirectory() as directory:
        environment = os.environ | {"FEDERATION_DIRECTORY": directory, "PATH": os.environ["PATH"] + ":/usr/sbin"}
        code = subprocess.run([*unshare, sys.executable, "-B", *sys.argv], env=environment, check=False).returncode
        for log in sorted(Path(directory).glob("*.log")) if code else []:
            print(f"--- {log.name}", *log.read_text().splitlines()[-25:], sep="\n", file=sys.stderr)
    sys.exit(code)


def shell(line: str) -> str:
    """The output of a command that must succeed."""
    done = subprocess.run(["sh", "-ec", line], capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{line}: {done.stderr}"
    return done.stdout.strip()


def spawn(name: str, *command: str) -> subprocess.Popen:
    """Starts a process that writes to `name`.log."""
    with open(f"{name}.log", "a") as log:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


async def until(condition: Callable[[], object]) -> None:
    """Waits until the condition is true."""
    async with asyncio.timeout(PATIENCE):
        while not await asyncio.to_thread(condition):
            await asyncio.sleep(0.1)


def listens(ip: str, port: int) -> bool:
    """Whether a connection is taken there."""
    with socket.socket() as probe:
        return probe.connect_ex((ip, port)) == 0


def certificate(name: str, names: str = "", *, trusted: bool = True, seconds: int = 30 * 86400) -> None:
    """Writes `name`.pem with key and chain, for these alternative names or for the domain `name`, valid for so many more seconds."""
    request = f"openssl req {NEW_KEY} -keyout key -subj /CN={name} -addext 'subjectAltName={names or 'DNS:' + name}'"
    if trusted:
        end = time.strftime("%y%m%d%H%M%SZ", time.gmtime(time.time() + seconds))
        sign = f"openssl ca -config '{HERE}/authority.cnf' -batch -notext -startdate 200101000000Z -enddate {end}"
        shell(f"{request} -out request; {sign} -in request -out chain; cat ca.pem >> chain")
    else:
        shell(f"{request} -x509 -out chain")
    shell(f"umask 077; cat chain key > {name}.pem")


async def serve_names(records: str, signed: str = "", forge: tuple[str, str] = ("", "")) -> None:
    """Starts unbound with `records` below `example.` and `signed` ones below `signed.example.`; `forge` replaces text after signing."""
    apex = "$TTL 60\n@ SOA ns.example. root.example. 1 60 60 60 60\n@ NS ns.example.\n"
    for file, text in [("root", f"$ORIGIN .\n{apex}$ORIGIN example.\n{records}"), ("zone", f"$ORIGIN signed.example.\n{apex}{signed}")]:
        Path(file).write_text("".join(line.strip() + "\n" for line in text.splitlines()))
    key = shell("ldns-keygen -k -a ECDSAP256SHA256 signed.example")
    shell(f"ldns-signzone zone {key}; cp {key}.ds anchor")
    Path("zone.signed").write_text(Path("zone.signed").read_text().replace(*forge))
    spawn("unbound", "unbound", "-d", "-c", str(HERE / "unbound.conf"))
    await until(lambda: listens("127.0.0.1", 53))


def black_hole(ip: str) -> None:
    """Packets for this loopback address get no answer."""
    shell(f"nft 'add table ip holes; add chain ip holes input {{ type filter hook input priority 0; }}; add rule ip holes input ip daddr {ip} drop'")
