"""Kubernetes' control plane: etcd, API server, scheduler and controller manager. Hosts are objects; no pod runs."""

import json
import os
import secrets
import ssl
import subprocess
import urllib.error
import urllib.request
from pathlib import Path

from chart import Manifest, until
from network import ip

SERVER = "https://127.0.0.1:6443"
PATIENCE = 300  # seconds for anything that has to happen


class ControlPlane:
    """To be made once, after `isolate`, with which its processes end. Helm finds it through KUBECONFIG."""

    def __init__(self, root: Path) -> None:
        self.root, self.token = root, secrets.token_hex()
        self.certificate = root / "certs/apiserver.crt"
        ip("link set lo up")
        subprocess.run(["openssl", "genrsa", "-out", root / "accounts.key", "2048"], check=True, capture_output=True)
        (root / "tokens.csv").write_text(f"{self.token},admin,1,system:masters\n")
        config = {
            "clusters": [
                {"name": "here", "cluster": {"server": SERVER, "certificate-authority": str(self.certificate)}}
            ],
            "users": [{"name": "admin", "user": {"token": self.token}}],
            "contexts": [{"name": "here", "context": {"cluster": "here", "user": "admin"}}],
            "current-context": "here",
        }
        # JSON is YAML.
        (root / "kubeconfig").write_text(json.dumps(config))
        os.environ["KUBECONFIG"] = str(root / "kubeconfig")
        self.start(
            "etcd",
            "--unsafe-no-fsync --listen-client-urls=http://127.0.0.1:2379 --advertise-client-urls=http://127.0.0.1:2379",
        )
        self.start(
            "kube-apiserver",
            """--etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --advertise-address=127.0.0.1
            --endpoint-reconciler-type=none --cert-dir=certs --token-auth-file=tokens.csv --authorization-mode=RBAC
            --service-cluster-ip-range=10.96.0.0/16 --service-account-issuer=https://localhost
            --service-account-key-file=accounts.key --service-account-signing-key-file=accounts.key
            --disable-admission-plugins=TaintNodesByCondition""",
        )
        until("the API server is ready", PATIENCE, self.is_ready)
        client = "--kubeconfig=kubeconfig --leader-elect=false --secure-port=0 --kube-api-qps=200"
        # A pod whose waking event the scheduler has missed would wait five minutes.
        self.start("kube-scheduler", f"{client} --pod-max-in-unschedulable-pods-duration=5s")
        # Without kubelets that controller would take every host for dead.
        self.start("kube-controller-manager", f"{client} --controllers=*,-node-lifecycle-controller")

    def start(self, program: str, flags: str) -> None:
        with (self.root / f"{program}.log").open("w") as log:
            command = [f"{os.environ['KUBERNETES_BIN']}/{program}", *flags.split()]
            subprocess.Popen(command, cwd=self.root, stdout=log, stderr=log)

    def is_ready(self) -> bool:
        try:
            self.send("GET", "/readyz")
        except OSError:
            return False
        return True

    def send(self, method: str, path: str, body: Manifest | None = None) -> bytes:
        """One request; an error of the server is an OSError with its reason."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        request = urllib.request.Request(
            SERVER + path, json.dumps(body).encode() if body else None, headers, method=method
        )
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.certificate))
        try:
            with urllib.request.build_opener(urllib.request.ProxyHandler({}), tls).open(
                request, timeout=PATIENCE
            ) as answer:
                return bytes(answer.read())
        except urllib.error.HTTPError as error:
            raise OSError(f"{method} {path}: {error.read().decode()}") from error

    def get(self, path: str) -> Manifest:
        return dict(json.loads(self.send("GET", path)))

    def add_host(self, name: str, labels: dict[str, str], taint: str | None = None, processors: int = 8) -> None:
        """A host with 4 GiB for each processor. `taint` keeps pods off it."""
        size = {"cpu": str(processors), "memory": f"{4 * processors}Gi", "pods": "110"}
        host = {
            "metadata": {"name": name, "labels": labels | {"kubernetes.io/hostname": name}},
            "spec": {"taints": [{"key": taint, "effect": "NoSchedule"}] if taint else []},
            "status": {"capacity": size, "allocatable": size, "conditions": [{"type": "Ready", "status": "True"}]},
        }
        self.send("POST", "/api/v1/nodes", host)

    def add_volumes(self, name: str, count: int) -> None:
        """A storage class whose volumes can grow, and volumes of it that every host reaches."""
        growing = {"metadata": {"name": name}, "provisioner": "example.org/disks", "allowVolumeExpansion": True}
        self.send("POST", "/apis/storage.k8s.io/v1/storageclasses", growing)
        for number in range(count):
            spec = {"capacity": {"storage": "1Ti"}, "accessModes": ["ReadWriteOnce"], "storageClassName": name}
            volume = {"metadata": {"name": f"{name}-{number}"}, "spec": spec | {"hostPath": {"path": "/nowhere"}}}
            self.send("POST", "/api/v1/persistentvolumes", volume)
