"""Servers as processes of our own: own directories, loopback ports, pinned, stopped by pid.

As a script it starts one, makes accounts u0... with passwords p0..., prints its ports and pid, and stops it when its standard
input ends.
"""

import argparse
import base64
import functools
import getpass
import hashlib
import hmac
import http.client
import json
import os
import pathlib
import platform
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time

HERE = pathlib.Path(__file__).resolve().parent
START_SECONDS = 60
STOP_SECONDS = 20


def machine():
    """What figures depend on. Of the kernel's name only the version: the rest is a distributor's."""
    cpu = next((line.split(":")[1].strip() for line in open("/proc/cpuinfo") if line.startswith("model name")), "unknown")
    memory = int(next(line.split()[1] for line in open("/proc/meminfo") if line.startswith("MemTotal")))
    return {"cpu": cpu, "processors": os.cpu_count(), "memory_gib": round(memory / 2**20),
            "kernel": ".".join(platform.release().split(".")[:2])}


def hardware(host):
    """The line below a table of figures."""
    return "{processors} × {cpu}, Linux {kernel}.".format(**host)


class Server:
    """A server with its own directory. As a context manager it removes that at the end; start() and stop() may be repeated
    inside, with the accounts kept."""

    def __init__(self, port, cpu=None):
        self.port, self.port_tls, self.port_http, self.cpu = port, port + 1, port + 2, cpu
        self.process = None

    def __enter__(self):
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix=f"heronry-compare-{self.name}-"))
        make_certificate(self.directory)
        self.configure()
        return self

    def __exit__(self, *_):
        self.stop()
        shutil.rmtree(self.directory, ignore_errors=True)

    def start(self):
        for port in (self.port, self.port_tls, self.port_http):
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", port)) == 0:
                    raise RuntimeError(f"something listens on port {port} already")
        pin = [] if self.cpu is None else ["taskset", "-c", str(self.cpu)]
        with open(self.directory / "output", "wb") as output:
            # taskset replaces itself, so the pid is the server's own.
            self.process = subprocess.Popen(
                pin + self.command(), env=dict(os.environ, **self.environment()), cwd=self.directory,
                stdout=output, stderr=output, stdin=subprocess.DEVNULL)
        deadline = time.monotonic() + START_SECONDS
        while time.monotonic() < deadline and self.process.poll() is None:
            if self.is_ready():
                return
            time.sleep(0.05)
        raise RuntimeError(f"{self.name} did not start:\n" + self.output()[-3000:])

    def stop(self):
        if self.process is None or self.process.poll() is not None:
            return
        self.process.send_signal(signal.SIGTERM)
        try:
            self.process.wait(STOP_SECONDS)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()

    @property
    def pid(self):
        return self.process.pid

    def output(self):
        return (self.directory / "output").read_text(errors="replace")


class Ejabberd(Server):
    """Of Debian's package, without distribution between nodes."""

    name = "ejabberd"

    def __init__(self, port=15222, cpu=None, scram_hash="sha"):
        super().__init__(port, cpu)
        self.scram_hash = scram_hash

    def configure(self):
        text = (HERE / "ejabberd.yml").read_text()
        for key, value in {
            "DIRECTORY": self.directory,
            "PORT": self.port,
            "PORT_TLS": self.port_tls,
            "PORT_API": self.port_http,
            "SCRAM_HASH": self.scram_hash,
        }.items():
            text = text.replace(f"@{key}@", str(value))
        (self.directory / "ejabberd.yml").write_text(text)

    def command(self):
        # What Debian's ejabberdctl would run; that insists on its own user and directories.
        return [
            "erl", "+K", "true", "+P", "250000", "-env", "ERL_CRASH_DUMP_BYTES", "0", "-noinput",
            "-mnesia", "dir", f'"{self.directory}/spool"',
            "-ejabberd", "config", f'"{self.directory}/ejabberd.yml"', "log_path", f'"{self.directory}/log"', "quiet", "true",
            "-s", "ejabberd",
        ]

    def environment(self):
        return {"ERL_LIBS": "/usr/lib/x86_64-linux-gnu", "ERL_MAX_PORTS": "32000", "ERL_MAX_ETS_TABLES": "1400", "HOME": str(self.directory)}

    def is_ready(self):
        try:
            self.call(self.api(), "status", {})
            return True
        except OSError:
            return False

    def create_accounts(self, count):
        connection = self.api()
        for n in range(count):
            self.call(connection, "register", {"user": f"u{n}", "host": "localhost", "password": f"p{n}"})

    def api(self):
        return http.client.HTTPConnection("127.0.0.1", self.port_http, timeout=60)

    @staticmethod
    def call(connection, command, arguments):
        connection.request("POST", f"/api/{command}", json.dumps(arguments), {"Content-Type": "application/json"})
        response = connection.getresponse()
        body = response.read()
        if response.status not in (200, 409):
            raise RuntimeError(f"ejabberd refused {command} {arguments}: {response.status} {body[:300]}")

    def version(self):
        return package_version("ejabberd")


class Prosody(Server):
    """Of Debian's package."""

    name = "prosody"

    def __init__(self, port=17222, cpu=None):
        super().__init__(port, cpu)

    def configure(self):
        text = (HERE / "prosody.cfg.lua").read_text()
        for key, value in {"DIRECTORY": self.directory, "PORT": self.port, "PORT_TLS": self.port_tls}.items():
            text = text.replace(f"@{key}@", str(value))
        (self.directory / "prosody.cfg.lua").write_text(text)
        self.accounts = self.directory / "data/localhost/accounts"
        self.accounts.mkdir(parents=True)

    def command(self):
        return ["prosody", "--config", str(self.directory / "prosody.cfg.lua")]

    def environment(self):
        return {}

    def is_ready(self):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def create_accounts(self, count):
        """With the keys ejabberd makes, in the files where Prosody has them."""
        for n in range(count):
            salt, stored_key, server_key = scram_keys(n)
            # It takes the salt as text.
            (self.accounts / f"u{n}.dat").write_text(
                f'return {{ iteration_count = 4096; salt = "{salt.decode()}"; '
                f'stored_key = "{stored_key.hex()}"; server_key = "{server_key.hex()}"; }};\n')

    def version(self):
        return package_version("prosody")


class Mosquitto(Server):
    """Of Debian's package. It accepts every name and password."""

    name = "mosquitto"

    def __init__(self, port=18222, cpu=None, settings=()):
        """`settings` are further lines of mosquitto.conf."""
        super().__init__(port, cpu)
        self.port_mqtt, self.port_mqtt_tls, self.settings = self.port, self.port_tls, settings

    def configure(self):
        (self.directory / "mosquitto.conf").write_text("\n".join([
            f"user {getpass.getuser()}", "allow_anonymous true", "set_tcp_nodelay true", "log_type error",
            # By default it drops what a subscriber is more than 1 000 messages behind.
            "max_queued_messages 100000", *self.settings,
            f"listener {self.port} 127.0.0.1", f"listener {self.port_tls} 127.0.0.1", "certfile certificate.pem", "keyfile key.pem", ""]))

    def command(self):
        return [shutil.which("mosquitto") or "/usr/sbin/mosquitto", "-c", "mosquitto.conf"]

    def environment(self):
        return {}

    def is_ready(self):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port_tls)) == 0

    def version(self):
        usage = subprocess.run([self.command()[0], "-h"], capture_output=True, text=True).stdout
        return usage.split()[2]


class RabbitMq(Server):
    """With its MQTT plugin, and a quorum queue for each persistent session, so it fsyncs before PUBACK."""

    name = "rabbitmq"

    def __init__(self, programs, port=19222, cpu=None):
        """`programs` is the directory of rabbitmq-server, erl and epmd."""
        super().__init__(port, cpu)
        self.programs = pathlib.Path(programs).resolve()
        self.port_mqtt, self.port_mqtt_tls, self.port_epmd, self.port_nodes = port, None, port + 3, port + 4

    def __enter__(self):
        super().__enter__()
        # Erlang would start this as a daemon that listens on every address and outlives the server.
        self.epmd = subprocess.Popen([self.programs / "epmd", "-address", "127.0.0.1", "-port", str(self.port_epmd)])
        return self

    def __exit__(self, *_):
        super().__exit__()
        self.epmd.kill()
        self.epmd.wait()

    def configure(self):
        (self.directory / "enabled_plugins").write_text("[rabbitmq_mqtt].\n")
        (self.directory / "rabbitmq.conf").write_text("\n".join([
            "listeners.tcp = none", "distribution.listener.interface = 127.0.0.1", "log.console = true", "log.file = false",
            f"mqtt.listeners.tcp.1 = 127.0.0.1:{self.port_mqtt}", "mqtt.durable_queue_type = quorum",
            "definitions.import_backend = local_filesystem", f"definitions.local.path = {self.directory}/definitions.json", ""]))

    def create_accounts(self, count, password):
        """Before start(), which reads them."""
        salt, names = b"salt", [f"u{n}@localhost" for n in range(count)]
        hashed = base64.b64encode(salt + hashlib.sha256(salt + password.encode()).digest()).decode()
        (self.directory / "definitions.json").write_text(json.dumps({
            "vhosts": [{"name": "/"}],
            "users": [{"name": name, "password_hash": hashed, "hashing_algorithm": "rabbit_password_hashing_sha256", "tags": []}
                      for name in names],
            "permissions": [{"user": name, "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"} for name in names]}))

    def command(self):
        return [str(self.programs / "rabbitmq-server")]

    def environment(self):
        files = {"CONFIG_FILE": "rabbitmq.conf", "ENABLED_PLUGINS_FILE": "enabled_plugins", "MNESIA_BASE": "data", "LOG_BASE": "log"}
        return {
            "PATH": f"{self.programs}:{os.environ['PATH']}", "HOME": str(self.directory), "RABBITMQ_NODENAME": "rabbit@localhost",
            "ERL_EPMD_ADDRESS": "127.0.0.1", "ERL_EPMD_PORT": str(self.port_epmd), "RABBITMQ_DIST_PORT": str(self.port_nodes),
            # With this its script replaces itself, so the pid is the server's own.
            "RUNNING_UNDER_SYSTEMD": "true", **{f"RABBITMQ_{key}": str(self.directory / file) for key, file in files.items()}}

    def is_ready(self):
        # It listens before it has read the accounts.
        return "Server startup complete" in self.output()

    def version(self):
        plugins = (self.programs / "rabbitmq-server").resolve().parents[1] / "plugins"
        return next((plugin.name.partition("-")[2] for plugin in plugins.glob("rabbitmq_mqtt-*")), "of an unknown version")


class Heronry(Server):
    """One node, edge and core in one process, embedded store."""

    name = "heronry"

    def __init__(self, binary, port=16222, cpu=None, rates=False, mqtt=False, shard_limits=None):
        """Without `rates` one machine may open connections and log in as fast as it can; all other bounds are as shipped, but for
        the keys of `limits.shard` in `shard_limits`."""
        super().__init__(port, cpu)
        self.shard_limits = shard_limits or {}
        self.binary = str(pathlib.Path(binary).resolve())
        self.rates, self.mqtt = rates, mqtt
        self.port_mqtt, self.port_mqtt_tls = port + 3, port + 4

    def configure(self):
        (self.directory / "heronry.toml").write_text(f"""
domains = ["localhost"]
[edge]
c2s = "127.0.0.1:{self.port}"
c2s_tls = "127.0.0.1:{self.port_tls}"
[tls]
required = false
certificate = "{self.directory}/certificate.pem"
key = "{self.directory}/key.pem"
[admin]
listen = "127.0.0.1:{self.port_http}"
[storage]
data = "{self.directory}/data"
[limits.rate]
enabled = {str(self.rates).lower()}
""" + (f"""[gateway.mqtt]
listen = "127.0.0.1:{self.port_mqtt}"
listen_tls = "127.0.0.1:{self.port_mqtt_tls}"
""" if self.mqtt else ""))

    def arguments(self):
        return ["--config", str(self.directory / "heronry.toml")]

    def command(self):
        return [self.binary, "run"] + self.arguments()

    def environment(self):
        return {f"HERONRY_LIMITS__SHARD__{key.upper()}": value for key, value in self.shard_limits.items()}

    def is_ready(self):
        connection = http.client.HTTPConnection("127.0.0.1", self.port_http, timeout=5)
        try:
            connection.request("GET", "/readyz")
            return connection.getresponse().status == 200
        except OSError:
            return False
        finally:
            connection.close()

    def create_accounts(self, count, password=None, domain="localhost"):
        import_accounts(self.binary, self.directory, self.arguments(), count, password, domain)

    def version(self):
        version = subprocess.run([self.binary, "--version"], capture_output=True, text=True, check=True).stdout.split()[-1]
        commit = subprocess.run(["git", "rev-parse", "--short", "HEAD"], capture_output=True, text=True, cwd=HERE).stdout.strip()
        return f"{version} ({commit})" if commit else version


@functools.cache
def has_policies(binary):
    return subprocess.run([binary, "policy", "--help"], capture_output=True).returncode == 0


# Each account publishes below its own name. Any may read, since any may be a benchmark's back end.
FLEET_RULES = """rule = [{who = ["*"], allow = ["publish"], topics = ["+/${account}/#"]}, {who = ["*"], allow = ["subscribe"], topics = ["#"]}]\n"""


def keep_nothing(binary, directory, flags, topics="#", rules=""):
    """Applies a policy by which these topics of a Heronry keep no history. It begins with the text `rules`."""
    file = directory / "policy.toml"
    file.write_text(f'{rules}[[topics]]\nfilter = "{topics}"\nkeep = 0\n')
    subprocess.run([str(binary), "policy", "apply", str(file), *flags], check=True, stdout=subprocess.DEVNULL)


def import_accounts(binary, directory, flags, count, password=None, domain="localhost", first=0):
    """Makes accounts of a Heronry with the keys ejabberd makes: SCRAM-SHA-1, 4096 iterations. With one password for all they have one salt as
    well, so that nobody derives more than one key: neither this nor the generator."""
    lines = ["jid,mechanism,iterations,salt,stored_key,server_key"]
    def keys_of(n):
        return ",".join(base64.b64encode(key).decode() for key in scram_keys(n, password))
    same = keys_of(0)
    for n in range(first, first + count):
        lines.append(f"u{n}@{domain},SCRAM-SHA-1,4096," + (same if password else keys_of(n)))
    file = directory / "accounts.csv"
    file.write_text("\n".join(lines) + "\n")
    subprocess.run([binary, "user", "import", str(file)] + flags, check=True, stdout=subprocess.DEVNULL)


def scram_keys(n, password=None):
    """Salt, stored key and server key of account number n: SCRAM-SHA-1, 4096 iterations."""
    salt = hashlib.sha1(b"salt %d" % n).hexdigest()[:16].encode()
    salted = hashlib.pbkdf2_hmac("sha1", (password or f"p{n}").encode(), salt, 4096)
    client_key = hmac.digest(salted, b"Client Key", "sha1")
    return salt, hashlib.sha1(client_key).digest(), hmac.digest(salted, b"Server Key", "sha1")


def package_version(package):
    query = subprocess.run(["dpkg-query", "-W", "-f", "${Version}", package], capture_output=True, text=True, check=True)
    return query.stdout.split("-")[0]


def make_certificate(directory):
    """An ECDSA P-256 certificate for localhost: server.pem has certificate and key, certificate.pem and key.pem one each."""
    key, certificate = directory / "key.pem", directory / "certificate.pem"
    command = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "30"]
    command += ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost", "-keyout", key, "-out", certificate]
    subprocess.run(command, check=True, capture_output=True)
    key.chmod(0o600)
    both = directory / "server.pem"
    both.touch(mode=0o600)
    both.write_text(certificate.read_text() + key.read_text())


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("server", choices=["ejabberd", "heronry", "prosody"])
    parser.add_argument("--accounts", type=int, default=10)
    parser.add_argument("--port", type=int, default=15222, help="the next one is for direct TLS, the one after for HTTP")
    parser.add_argument("--cpu", type=int, help="pin to this processor")
    parser.add_argument("--scram-hash", default="sha", choices=["sha", "sha256", "sha512"], help="ejabberd's")
    parser.add_argument("--heronry", default=HERE.parents[1] / "target/release/heronry", help="the binary")
    options = parser.parse_args()
    if options.server == "ejabberd":
        server = Ejabberd(options.port, options.cpu, options.scram_hash)
    elif options.server == "prosody":
        server = Prosody(options.port, options.cpu)
    else:
        server = Heronry(options.heronry, options.port, options.cpu)
    with server:
        server.start()
        server.create_accounts(options.accounts)
        print(f"port {server.port} tls {server.port_tls} pid {server.pid}", flush=True)
        sys.stdin.read()


if __name__ == "__main__":
    main()
