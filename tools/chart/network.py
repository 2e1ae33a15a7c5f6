"""The pods' network: a network namespace for each, joined by a bridge in one that has no way out."""

import os
import subprocess
import sys
from pathlib import Path

SUBNET = "10.222.0"


def isolate() -> None:
    """Runs this program again in namespaces of its own. Its processes, mounts and links end with it."""
    if os.getpid() == 1:
        return
    as_root = [] if os.geteuid() == 0 else ["--map-root-user"]
    namespaces = ["--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
    os.execvp("unshare", ["unshare", *as_root, *namespaces, sys.executable, *sys.argv])


def ip(*commands: str, namespace: str | None = None) -> None:
    """Runs commands of iproute2, here or in a pod's namespace."""
    where = ["-netns", namespace] if namespace else []
    subprocess.run(["ip", *where, "-batch", "-"], input="\n".join(commands), text=True, check=True)


class Network:
    """Addresses and names of pods. To be made once, after `isolate`."""

    def __init__(self, directory: Path) -> None:
        self.addresses: dict[str, str] = {}
        self.hosts = directory / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n")
        subprocess.run(["mount", "--bind", self.hosts, "/etc/hosts"], check=True)
        # Where iproute2 keeps the names of namespaces.
        subprocess.run(["mount", "--types", "tmpfs", "run", "/run"], check=True)
        ip("link set lo up", "link add pods address 02:00:00:00:00:01 up type bridge")
        ip(f"address add {SUBNET}.1/24 dev pods")

    def attach(self, pod: str, service: str | None = None) -> str:
        """Gives a pod a namespace of its name, and a DNS name below its headless Service. Returns its address."""
        if pod in self.addresses:
            return self.addresses[pod]
        host = len(self.addresses) + 2
        address = self.addresses[pod] = f"{SUBNET}.{host}"
        ip(f"netns add {pod}", f"link add pod{host} up master pods type veth peer name eth0 netns {pod}")
        ip("link set lo up", "link set eth0 up", f"address add {address}/24 dev eth0", namespace=pod)
        if service:
            with self.hosts.open("a") as hosts:
                hosts.write(f"{address} {pod}.{service}\n")
        return address
