"""The chart as Helm renders it, and its pods as processes of this machine."""

import base64
import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

Manifest = dict[str, Any]

CHART = Path(__file__).parents[2] / "helm/heronry"
HELM = Path(sys.executable).with_name("helm")
# Kinds of others that the chart uses where they are there.
OTHERS = [
    "monitoring.coreos.com/v1",
    "monitoring.coreos.com/v1/ServiceMonitor",
    "cert-manager.io/v1",
    "cert-manager.io/v1/Certificate",
]
EXISTING = """{{ define "heronry.existing" -}}
{{ dig (print (index . 2) "/" (index . 3)) dict ((first .).Files.Get "existing.json" | fromJson) | toJson }}
{{- end }}"""
LOADER = getattr(yaml, "CSafeLoader", yaml.SafeLoader)


class Refused(Exception):
    """Helm has refused the values; the text is what it said."""


def helm(*arguments: str | Path) -> str:
    """What Helm prints."""
    done = subprocess.run([HELM, *arguments], capture_output=True, text=True)
    if done.returncode != 0:
        raise Refused(done.stderr.strip())
    return done.stdout


def render(
    *flags: str, kubernetes: str = "1.33", release: str = "heronry", existing: list[Manifest] | None = None
) -> list[Manifest]:
    """What Helm would send to a cluster that has all kinds, and the objects in `existing`."""
    with tempfile.TemporaryDirectory() as directory:
        chart = CHART
        if existing:
            # The chart asks the cluster in one template, which a copy of it answers from a file.
            chart = shutil.copytree(CHART, Path(directory) / "heronry")
            objects = {f"{item['kind']}/{item['metadata']['name']}": item for item in existing}
            (chart / "existing.json").write_text(json.dumps(objects))
            (chart / "templates/_existing.tpl").write_text(EXISTING)
        versions = ["--kube-version", kubernetes, "--api-versions", ",".join(OTHERS)]
        text = helm("template", release, chart, *versions, *flags)
    return [manifest for manifest in yaml.load_all(text, LOADER) if manifest]


def program() -> Path:
    """The broker to try the chart with."""
    root = Path(__file__).parents[2]
    named = os.environ.get("HERONRY_BIN")
    places = [Path(named)] if named else [root / "target/quick/heronry", root / "target/debug/heronry"]
    for place in places:
        if place.is_file():
            return place.resolve()
    sys.exit(
        f"heronry: there is no {' and no '.join(map(str, places))}: run 'make run', or name a broker with HERONRY_BIN"
    )


def named(manifests: Iterable[Manifest], kind: str, name: str) -> Manifest | None:
    """One object of a release."""
    found = (m for m in manifests if m["kind"] == kind and m["metadata"]["name"] == name)
    return next(found, None)


def until(what: str, seconds: float, check: Callable[[], bool]) -> None:
    """Waits until something is so."""
    end = time.monotonic() + seconds
    while not check():
        if time.monotonic() > end:
            raise TimeoutError(f"not within {seconds:.0f} s: {what}")
        time.sleep(0.2)


def expanded(text: str, variables: dict[str, str]) -> str:
    """A text in which `$(NAME)` is replaced, as Kubernetes does in arguments and variables: if there is one."""
    return re.sub(r"\$\((\w+)\)", lambda found: variables.get(found[1], found[0]), text)


@dataclass
class Pod:
    """A pod's only container as a process, with its files, variables, probes and hooks, and an address of its own.

    With `isolated` its processes run in the network namespace that has the pod's name.
    """

    name: str
    ip: str
    spec: Manifest
    manifests: list[Manifest]
    root: Path
    binary: Path
    isolated: bool = False
    labels: dict[str, str] = field(default_factory=dict)
    process: subprocess.Popen[bytes] | None = None

    def __post_init__(self) -> None:
        (self.container,) = self.spec["containers"]
        mounts = [mount["mountPath"] for mount in self.container.get("volumeMounts", [])]
        self.here = {path: f"{self.root}{path}" for path in mounts}
        self.enter = ["nsenter", f"--net=/run/netns/{self.name}"] if self.isolated else []
        for mount in self.container.get("volumeMounts", []):
            self._mount(mount)
        programs = self.root / "bin"
        programs.mkdir(parents=True, exist_ok=True)
        if not (programs / "heronry").exists():
            (programs / "heronry").symlink_to(self.binary)

    def translate(self, text: str) -> str:
        """A text of the manifests as it has to be on this machine."""
        if not self.here:
            return text
        longest_first = sorted(self.here, key=len, reverse=True)
        return re.sub("|".join(map(re.escape, longest_first)), lambda found: self.here[found[0]], text)

    def _mount(self, mount: Manifest) -> None:
        volume: Manifest = next((v for v in self.spec.get("volumes", []) if v["name"] == mount["name"]), {})
        path = Path(f"{self.root}{mount['mountPath']}")
        if "configMap" in volume:
            text = self._object("ConfigMap", volume["configMap"]["name"])["data"][mount["subPath"]]
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(self.translate(text))
            return
        path.mkdir(parents=True, exist_ok=True)
        if "secret" in volume:
            for name, value in self._secret(volume["secret"]["secretName"]).items():
                (path / name).unlink(missing_ok=True)
                (path / name).write_bytes(value)
                (path / name).chmod(volume["secret"]["defaultMode"] & 0o700)

    def _object(self, kind: str, name: str) -> Manifest:
        found = named(self.manifests, kind, name)
        assert found, f"{self.name} wants the {kind} {name}, which the chart does not have"
        return found

    def _secret(self, name: str) -> dict[str, bytes]:
        return {key: base64.b64decode(value) for key, value in self._object("Secret", name)["data"].items()}

    def environment(self, services: dict[str, str] | None = None) -> dict[str, str]:
        """Variables of the container's process; `services` are those that Kubernetes sets for Services."""
        fields = {"metadata.name": self.name, "status.podIP": self.ip, "spec.nodeName": f"worker-of-{self.name}"}
        fields |= {f"metadata.labels['{name}']": value for name, value in self.labels.items()}
        known = dict(services or {})
        for whole in self.container.get("envFrom", []):
            known |= {name: value.decode() for name, value in self._secret(whole["secretRef"]["name"]).items()}
        for variable in self.container.get("env", []):
            source = variable.get("valueFrom", {})
            if "secretKeyRef" in source:
                reference = source["secretKeyRef"]
                if reference.get("optional") and not named(self.manifests, "Secret", reference["name"]):
                    continue
                value = self._secret(reference["name"])[reference["key"]].decode()
            elif "fieldRef" in source:
                value = fields.get(source["fieldRef"]["fieldPath"], "")
            else:
                value = expanded(variable["value"], known)
            known[variable["name"]] = value
        path = f"{self.root}/bin:{os.environ['PATH']}"
        return {name: self.translate(value) for name, value in known.items()} | {"PATH": path}

    def run(
        self, *command: str, services: dict[str, str] | None = None, seconds: float = 60
    ) -> subprocess.CompletedProcess[str]:
        """Does what `kubectl exec` does."""
        environment = self.environment(services)
        return subprocess.run(
            [*self.enter, *(self.translate(expanded(word, environment)) for word in command)],
            env=environment,
            cwd=self.root,
            capture_output=True,
            text=True,
            timeout=seconds,
        )

    def heronry(self, *arguments: str) -> str:
        """The output of a command that has to succeed."""
        done = self.run("heronry", *arguments, seconds=300)
        assert done.returncode == 0, f"heronry {' '.join(arguments)} in {self.name}:\n{done.stdout}{done.stderr}"
        return done.stdout

    def update_volume(self, name: str, manifests: list[Manifest]) -> None:
        """Does what the kubelet does when the secret of a volume has become the one in these manifests."""
        installed, self.manifests = self.manifests, manifests
        self._mount(next(mount for mount in self.container["volumeMounts"] if mount["name"] == name))
        self.manifests = installed

    def start(self) -> None:
        """Starts the container with the arguments that the chart gives it."""
        command = [*self.enter, str(self.binary), *self.container["args"]]
        with (self.root / "log").open("ab") as log:
            self.process = subprocess.Popen(command, env=self.environment(), cwd=self.root, stdout=log, stderr=log)

    def passes(self, probe: str) -> bool:
        """Whether one of the container's probes does, as the kubelet asks it."""
        assert self.process, "it is started"
        if self.process.poll() is not None:
            raise RuntimeError(f"{self.name} has ended with {self.process.returncode}:\n{self.log()}")
        what = self.container[probe]
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        url = f"http://{self.ip}:{ports[what['httpGet']['port']]}{what['httpGet']['path']}"
        try:
            with urllib.request.urlopen(url, timeout=what.get("timeoutSeconds", 1)) as answer:
                return bool(200 <= answer.status < 400)
        except (urllib.error.URLError, TimeoutError, ConnectionError):
            return False

    def stop(self) -> None:
        """Does what the kubelet does to a pod that is deleted: the hook, SIGTERM, and both within the grace period."""
        assert self.process, "it is started"
        began = time.monotonic()
        hook = self.container.get("lifecycle", {}).get("preStop")
        if hook:
            done = self.run(*hook["exec"]["command"], seconds=self.spec["terminationGracePeriodSeconds"])
            if done.returncode != 0:
                raise RuntimeError(f"the preStop hook of {self.name} failed:\n{done.stdout}{done.stderr}")
        self.process.terminate()
        left = self.spec["terminationGracePeriodSeconds"] - (time.monotonic() - began)
        if self.process.wait(left) != 0:
            raise RuntimeError(f"{self.name} ended with {self.process.returncode}:\n{self.log()}")
        self.process = None

    def kill(self) -> None:
        """Ends it without a warning."""
        if self.process:
            self.process.send_signal(signal.SIGKILL)
            self.process.wait()
            self.process = None

    def lose_volume(self) -> None:
        """Empties the directory in which the broker keeps its data."""
        for mount in self.container["volumeMounts"]:
            if mount["name"] == "data":
                volume = Path(f"{self.root}{mount['mountPath']}")
                shutil.rmtree(volume)
                volume.mkdir()

    def log(self) -> str:
        """The end of what it has said."""
        return "\n".join((self.root / "log").read_text(errors="replace").splitlines()[-20:])
