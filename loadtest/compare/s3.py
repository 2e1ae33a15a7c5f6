"""The tests' S3 server as a process of our own, on a loopback port."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import command
import host

FOLDER = command.ROOT / "node/tests/interop/web"
URL = "s3://bucket/heronry"


@contextmanager
def backup_store() -> Iterator[dict[str, str]]:
    """Gives the settings of a cluster that writes its backup there. The server's keys replace those of the environment."""
    python = subprocess.check_output([command.ROOT / "tools/venv.sh", FOLDER / "s3-requirements.txt"], text=True).strip()
    port = host.free_ports(1)
    for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
        del os.environ[name]
    with subprocess.Popen([python, FOLDER / "s3_server.py", "127.0.0.1", str(port)], stdout=subprocess.PIPE, text=True) as server:
        try:
            assert server.stdout
            os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"] = server.stdout.readline().split()
            yield {"backup.to": URL, "backup.s3_endpoint": f"http://127.0.0.1:{port}"}
        finally:
            server.kill()
