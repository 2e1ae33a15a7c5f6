"""examples/compose without an engine, for test-examples.sh. The argument is a scratch directory with image.tar.

Compose resolves the file, and buildah runs Heronry's services as the result says. PostgreSQL is this machine's, and
psql asks in Grafana's place. All share one network that has no way out.
"""

import json
import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path
from string import Template

import yaml
from chart import until
from network import Network, isolate
from postgres import Postgres

ROOT = Path(__file__).resolve().parents[1]
BUILDAH = ["buildah", "--root=store", "--runroot=run", "--storage-driver=vfs"]
PATIENCE_SECONDS = 120


def output(*command: str | Path, **variables: str) -> str:
    return subprocess.check_output(command, text=True, env=os.environ | variables).strip()


def from_page(beginning: str) -> str:
    """The command of the manual that begins so."""
    page = (ROOT / "docs/operate/examples.md").read_text()
    (line,) = (line for line in page.splitlines() if line.startswith(beginning))
    return line


class Service:
    """A service of compose.yaml in the working directory."""

    def __init__(self, name: str) -> None:
        self.keys = json.loads(output("docker-compose", "--profile=*", "config", "--format=json"))["services"][name]
        self.variables: dict[str, str] = self.keys.get("environment", {})

    def file_in(self, folder: str) -> Path:
        """The one file that is mounted in a folder of its container."""
        (source,) = (it["source"] for it in self.keys["volumes"] if Path(it["target"]).parent == Path(folder))
        return Path(source)

    def command(self, *words: str) -> list[str]:
        """Makes a container, and gives what runs these words, or else the service, in it."""
        container = output(*BUILDAH, "from", "--pull-never", self.keys["image"])
        image = json.loads(output(*BUILDAH, "inspect", container))["Docker"]["config"]
        # buildah 1.28 mounts an image's own volume and one for the same folder in random order.
        output(*BUILDAH, "config", *(f"--volume={folder}-" for folder in image["Volumes"]), container)
        flags = [f"--env={name}={value}" for name, value in self.variables.items()]
        for it in self.keys["volumes"]:
            source = Path(it["source"]).absolute()
            # A new volume begins as a copy of the image's folder, with its owner.
            if it["type"] == "volume" and not source.exists():
                output("cp", "--archive", output(*BUILDAH, "mount", container) + it["target"], source)
            flags.append(f"--volume={source}:{it['target']}:{'ro' if it.get('read_only') else 'rw'}")
        line = words or [*image["Entrypoint"], *(self.keys.get("command") or image["Cmd"])]
        return [*BUILDAH, "run", "--isolation=chroot", *flags, container, "--", *line]


def publish_a_reading() -> None:
    """Starts the broker, and follows the manual."""
    output(*BUILDAH, "pull", "--quiet", "docker-archive:image.tar")
    heronry = Service("heronry")
    broker = subprocess.Popen(heronry.command(), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True)
    assert broker.stdout
    ready = broker.stdout.readline()
    assert all(f"0.0.0.0:{port['target']}" in ready for port in heronry.keys["ports"]), ready
    output(*Service("apply").command())
    output(*heronry.command(*shlex.split(from_page("docker compose exec heronry "))[4:]))
    output("sh", "-c", from_page("mosquitto_pub"))
    print("ok      the image listens at the published ports, and takes apply.toml and a reading before there is a database")


def initialize(database: Postgres) -> None:
    """Does what PostgreSQL's image does at its first start: others than its superuser need their passwords."""
    (database.directory / "data/pg_hba.conf").write_text("host all postgres all trust\nhost all all all scram-sha-256\n")
    database.query("select pg_reload_conf()")
    service = Service("postgres")
    script = service.file_in("/docker-entrypoint-initdb.d")
    output(database.programs / "psql", "-X", "--set=ON_ERROR_STOP=1", f"--file={script}", database.url, **service.variables)


def check_the_dashboard(database: Postgres) -> None:
    """Sends the panel's query over the connection that Grafana is given."""
    grafana = Service("grafana")
    (source,) = yaml.safe_load(grafana.file_in("/etc/grafana/provisioning/datasources").read_text())["datasources"]
    (provider,) = yaml.safe_load(grafana.file_in("/etc/grafana/provisioning/dashboards").read_text())["providers"]
    (panel,) = json.loads(grafana.file_in(provider["options"]["path"]).read_text())["panels"]
    assert panel["datasource"] == {"type": source["type"], "uid": source["uid"]}
    password = Template(source["secureJsonData"]["password"]).substitute(grafana.variables)
    database.url = f"postgres://{source['user']}:{password}@{source['url']}/{source['jsonData']['database']}"
    query = panel["targets"][0]["rawSql"].replace("$__timeFilter(time)", "time > now() - interval '1 hour'")
    until("the sink writes", PATIENCE_SECONDS, lambda: bool(database.query(query)))
    assert [row[1:] for row in database.query(query)] == [["pump-7", "21.5"]]
    assert database.query("select has_table_privilege('readings', 'insert, update, delete, truncate')") == [["f"]]
    print("ok      the dashboard's query finds the reading, with an account that only reads")


def main() -> None:
    isolate()
    os.chdir(shutil.copytree(ROOT / "examples/compose", sys.argv[1], dirs_exist_ok=True))
    Network(Path.cwd()).hosts.write_text("127.0.0.1 localhost postgres\n")
    output("sh", "-c", from_page("for name in"))
    publish_a_reading()
    with Postgres(5432) as database:
        initialize(database)
        check_the_dashboard(database)


if __name__ == "__main__":
    main()
