"""A PostgreSQL server as a process of our own, in a directory of its own, on a loopback port."""

import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path
from typing import Self

import command
from cluster import START_SECONDS, until


class Postgres:
    """As a context manager it is running inside, and leaves nothing behind. It has its defaults, so it fsyncs."""

    def __init__(self, port: int, cpu: int | None = None) -> None:
        self.programs = Path(subprocess.check_output([command.ROOT / "tools/postgres.sh"], text=True).strip())
        self.port, self.pin = port, [] if cpu is None else ["taskset", "-c", str(cpu)]
        self.url = f"postgres://postgres@127.0.0.1:{port}/postgres"
        # PostgreSQL does not run as root.
        self.user = "postgres" if os.geteuid() == 0 else None

    def __enter__(self) -> Self:
        # Not below TMPDIR, which that user may be unable to enter.
        self.directory = Path(tempfile.mkdtemp(prefix="heronry-postgres-", dir="/tmp"))
        if self.user:
            shutil.chown(self.directory, self.user)
        subprocess.run([self.programs / "initdb", "--no-sync", "--auth=trust", "--username=postgres", "--encoding=UTF8", "--locale=C", "data"],
                       cwd=self.directory, user=self.user, check=True, stdout=subprocess.DEVNULL)
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.process.send_signal(signal.SIGQUIT)
        self.process.wait()
        shutil.rmtree(self.directory, ignore_errors=True)

    def start(self) -> None:
        """Returns when it takes queries. After a kill, it refuses to start until the last of its former processes is gone."""
        def launch() -> None:
            line = [*self.pin, str(self.programs / "postgres"), "-D", "data", "-h", "127.0.0.1", "-p", str(self.port), "-k", ""]
            with open(self.directory / "log", "ab") as log:
                self.process = subprocess.Popen(line, cwd=self.directory, user=self.user, stdout=log, stderr=log)

        def is_ready() -> bool:
            if self.process.poll() is not None:
                launch()
            return subprocess.run([self.programs / "pg_isready", "--quiet", "--dbname", self.url]).returncode == 0

        launch()
        until(START_SECONDS, is_ready)

    def kill(self) -> None:
        """Kills the server and its processes without a warning."""
        pid = self.process.pid
        self.process.send_signal(signal.SIGSTOP)
        for child in subprocess.run(["pgrep", "--parent", str(pid)], capture_output=True).stdout.split():
            os.kill(int(child), signal.SIGKILL)
        self.process.kill()
        self.process.wait()

    def query(self, sql: str) -> list[list[str]]:
        line = [str(self.programs / "psql"), "--no-psqlrc", "--no-align", "--tuples-only", "--dbname", self.url, "--command", sql]
        done = subprocess.run(line, capture_output=True, text=True)
        if done.returncode != 0:
            raise RuntimeError(done.stderr.strip())
        return [row.split("|") for row in done.stdout.splitlines()]

    def records(self) -> int:
        """The rows that sinks without a mapping have written."""
        has_table = self.query("select to_regclass('heronry_records')") != [[""]]
        return int(self.query("select count(*) from heronry_records")[0][0]) if has_table else 0
