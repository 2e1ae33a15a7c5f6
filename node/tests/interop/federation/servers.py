"""The servers of a federation test: Heronry, and Debian's Prosody and ejabberd. Each has a loopback address and `DOMAIN.pem`."""

import asyncio
import http.client
import json
import subprocess
import sys
import sysconfig
import time
from pathlib import Path

from network import PATIENCE, listens, spawn, until
from streams import Device

HERONRY = str(Path(sys.argv[1]).resolve())


class Server:
    """A process that serves a domain."""

    command: list[str]

    def __init__(self, domain: str, ip: str) -> None:
        self.domain, self.ip = domain, ip

    def spawn(self) -> None:
        """Starts the process."""
        self.process = spawn(f"{self.domain}-{self.ip}", *self.command)

    def is_ready(self) -> bool:
        """Whether devices and servers can connect."""
        return listens(self.ip, 5222) and listens(self.ip, 5269)

    async def start(self) -> None:
        """Starts the process and waits until it serves."""
        self.spawn()
        await until(lambda: self.process.poll() is not None or self.is_ready())
        assert self.process.poll() is None, f"{self.domain} has ended"

    async def stop(self, *, kill: bool = False) -> None:
        """Ends the process."""
        (self.process.kill if kill else self.process.terminate)()
        await asyncio.to_thread(self.process.wait)

    async def device(self, name: str = "meter") -> Device:
        """A device that is logged in here."""
        return await Device().log_in(self.ip, name, self.domain)


class Heronry(Server):
    """A cluster node; `keys` are those of its configuration."""

    def __init__(self, domain: str, ip: str, keys: dict | None = None) -> None:
        super().__init__(domain, ip)
        self.flags = ["--config", f"{ip}.toml", "--data", ip]
        self.command = [HERONRY, "run", *self.flags]
        self.keys = {
            "domains": [domain],
            "edge.c2s": f"{ip}:5222",
            "edge.c2s_tls": [],
            "admin.listen": f"{ip}:5280",
            "auth.registration": True,
            "tls.certificate": f"{domain}.pem",
            "tls.key": f"{domain}.pem",
            "limits.group.shards": 2,
            "limits.rate.enabled": False,
            "federation.enabled": True,
            "federation.listen": f"{ip}:5269",
            "federation.listen_tls": f"{ip}:5270",
            "federation.ca": "ca.pem",
        }
        self.configure(keys or {})

    def configure(self, keys: dict) -> None:
        """Changes keys in the configuration file."""
        self.keys |= keys
        Path(f"{self.ip}.toml").write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in self.keys.items()))

    def run(self, *arguments: str) -> subprocess.CompletedProcess:
        """Runs a command of the command line."""
        return subprocess.run([HERONRY, *arguments, *self.flags], capture_output=True, text=True, check=False)

    def is_ready(self) -> bool:
        return listens(self.ip, 5280) and self.run("probe", "readyz").returncode == 0

    def pairs(self) -> list[dict]:
        """`heronry federation status`, asked again while a shard changes its leader."""
        end = time.monotonic() + PATIENCE
        while "try again" in (status := self.run("federation", "status", "--json")).stderr and time.monotonic() < end:
            time.sleep(0.2)
        assert status.returncode == 0, status.stderr
        return [json.loads(line) for line in status.stdout.splitlines()]

    def streams(self, *fields: str) -> list[tuple]:
        """These fields of every stream, sorted."""
        return sorted(tuple(stream[field] for field in fields) for pair in self.pairs() for stream in pair["streams"])

    async def tests(self, domain: str, expected: str) -> None:
        """`heronry federation test` says this, and fails if that says so."""
        test = await asyncio.to_thread(self.run, "federation", "test", domain)
        said = test.stdout + test.stderr
        assert expected in said and test.returncode == int("fails at" in expected), (expected, said)

    def metric(self, series: str) -> float:
        """The sum of the series that begin so."""
        connection = http.client.HTTPConnection(self.ip, 5280)
        connection.request("GET", "/metrics")
        lines = connection.getresponse().read().decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith(series))


class Prosody(Server):
    """With `external` it insists on certificates and has XEP-0198 and XEP-0288; without, it has dialback alone."""

    def __init__(self, domain: str, ip: str, *, external: bool) -> None:
        super().__init__(domain, ip)
        here = Path.cwd()
        modules = '"smacks", "s2s_bidi"' if external else '"dialback"'
        authority = f'cafile = "{here}/ca.pem"' if external else ""
        Path("prosody.cfg.lua").write_text(f"""
            run_as_root = true
            data_path = "{here}"
            certificates = "{here}"
            log = {{ info = "*console" }}
            interfaces = {{ "{ip}" }}
            s2s_direct_tls_ports = {{ 5270 }}
            modules_enabled = {{ "disco", "roster", "saslauth", "tls", "ping", "register", "pep", {modules} }}
            allow_registration = true
            s2s_secure_auth = {json.dumps(external)}
            ssl = {{ certificate = "{here}/{domain}.pem", key = "{here}/{domain}.pem", {authority} }}
            s2s_direct_tls_ssl = ssl
            VirtualHost "{domain}"
        """)
        self.command = ["prosody", "-F", "--config", f"{here}/prosody.cfg.lua"]


class Ejabberd(Server):
    """With `external` it insists on certificates; without, it has dialback alone."""

    def __init__(self, domain: str, ip: str, *, external: bool) -> None:
        super().__init__(domain, ip)
        here = Path.cwd()
        modules = ["mod_disco", "mod_roster", "mod_ping", "mod_register"] + ([] if external else ["mod_s2s_dialback"])
        config = {
            "hosts": [domain],
            "certfiles": [f"{here}/{domain}.pem"],
            "ca_file": f"{here}/{'ca' if external else domain}.pem",
            "acme": {"auto": False},
            "s2s_use_starttls": "required",
            "s2s_max_retry_delay": 1,
            "registration_timeout": "infinity",
            "listen": [
                {"ip": ip, "port": 5222, "module": "ejabberd_c2s", "starttls": True},
                {"ip": ip, "port": 5269, "module": "ejabberd_s2s_in"},
                {"ip": ip, "port": 5270, "module": "ejabberd_s2s_in", "tls": True},
            ],
            "modules": {module: {} for module in modules},
        }
        Path("ejabberd.yml").write_text(json.dumps(config))
        # What ejabberdctl would run; that insists on its own user and directories.
        libraries = f"ERL_LIBS=/usr/lib/{sysconfig.get_config_var('MULTIARCH')}"
        files = ["-ejabberd", "config", '"ejabberd.yml"', "log_path", '"ejabberd.out"']
        self.command = ["env", libraries, f"HOME={here}", "erl", "+S", "1", "+sbwt", "none", "-noinput", *files, "-s", "ejabberd"]


async def start(*servers: Server) -> None:
    """Starts the servers side by side."""
    await asyncio.gather(*(server.start() for server in servers))


def cluster(domain: str, network: str, edges: int) -> list[Heronry]:
    """Three cores and then the edges, at the addresses from `network`.1 on."""

    def node(number: int) -> Heronry:
        role = {"roles": ["core"], "peer.bootstrap": 3} if number <= 3 else {"roles": ["edge"]}
        peer = {"peer.listen": f"{network}.{number}:7000", "peer.seeds": [f"{network}.{seed}:7000" for seed in (1, 2, 3)]}
        return Heronry(domain, f"{network}.{number}", role | peer | {"peer.machine": f"m{number}"})

    return [node(number) for number in range(1, 4 + edges)]
