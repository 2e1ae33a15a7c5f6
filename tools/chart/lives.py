"""The chart's pods live on this machine, as processes in network namespaces, while devices write down what they see.

Three cores and two edges found a cluster, grow to five and six and shrink again; pods are restarted, killed and lose
their disks, and a certificate is renewed. What Kubernetes does to pods is done here, with the chart's own probes and
hooks. DEVICES=200 in the environment says how many devices talk.
"""

import json
import os
import ssl
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from chart import Manifest, Pod, named, program, render, until
from devices import Devices
from monitoring import Prometheus, alert_selectors, panel_expressions
from network import Network, isolate

DOMAIN = "example.org"
# All devices have one address here, and a renewed certificate is not waited for a minute.
VALUES = f"domain={DOMAIN},config.limits.rate.enabled=false,config.tls.check_interval=1s"
APPLY = Path(__file__).with_name("accepted") / "apply.yaml"
# How long a core with an empty disk may take to have all its replicas, and the share of sessions that must resume.
RECOVERY_SECONDS = 300
RESUMED_MIN = 0.999


class Release:
    """An installed chart and its pods."""

    def __init__(self, root: Path, network: Network, *flags: str) -> None:
        self.root, self.network = root, network
        self.manifests = render("--set", VALUES, *flags)
        self.pods: list[Pod] = []

    def pod(self, kind: str, workload: str, number: int = 0) -> Pod:
        """A pod of one of the chart's workloads, not yet started."""
        found = named(self.manifests, kind, workload)
        assert found, f"the chart has a {kind} {workload}"
        name = f"{workload}-{number}"
        spec: Manifest = found["spec"] if kind == "Pod" else found["spec"]["template"]["spec"]
        address = self.network.attach(name, found["spec"].get("serviceName"))
        self.pods.append(Pod(name, address, spec, self.manifests, self.root / name, program(), isolated=True))
        return self.pods[-1]

    def hook(self, kind: str, name: str, behind_services: Pod) -> tuple[int, str]:
        """Runs one of Helm's hooks to its end; gives its exit code and output."""
        pod = self.pod(kind, name)
        services = dict.fromkeys(["HERONRY_ADMIN_SERVICE_HOST", "HERONRY_SERVICE_HOST"], behind_services.ip)
        done = pod.run("heronry", *pod.container["args"], services=services)
        return done.returncode, done.stdout + done.stderr

    def passes_hooks(self, behind_services: Pod) -> None:
        """Asserts that `helm test` and the check before an upgrade succeed."""
        for kind, name in (("Job", "heronry-upgrade-check"), ("Pod", "heronry-test")):
            code, output = self.hook(kind, name, behind_services)
            assert code == 0, output


def start(*pods: Pod) -> None:
    """Starts pods together and asks as the kubelet does: the startup probe first, then the others."""
    for pod in pods:
        pod.start()
    for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
        for pod in pods:
            until(f"{pod.name} passes its {probe}", 120, partial(pod.passes, probe))


def settle(pod: Pod, cores: int, edges: int) -> None:
    """Waits until the cluster is healthy with these members, every core has replicas, and nothing is left to move."""

    def is_settled() -> bool:
        status = json.loads(pod.heronry("cluster", "status", "--json"))
        members = [node for node in status["nodes"] if node["state"] in ("active", "draining")]
        counts = (sum(node["replicas"] > 0 for node in members), len(members))
        return status["health"] == "healthy" and not any(status["to_do"].values()) and counts == (cores, cores + edges)

    try:
        until(f"{cores} cores and {edges} edges are healthy", RECOVERY_SECONDS, is_settled)
    except TimeoutError as error:
        raise TimeoutError(f"{error}\n{pod.heronry('cluster', 'status')}") from error


@contextmanager
def step(what: str) -> Iterator[None]:
    """Reports a step that has succeeded, with its time."""
    began = time.monotonic()
    yield
    print(f"ok {time.monotonic() - began:5.1f} s  {what}", flush=True)


def renew_certificate(edge: Pod) -> None:
    """Gives an edge another certificate for devices, and waits until it shows that."""
    shown = partial(ssl.get_server_certificate, (edge.ip, 5223))
    former = shown()
    edge.update_volume("tls", render("--set", VALUES))
    until(f"{edge.name} shows the renewed certificate", 60, lambda: shown() != former)


def live_alone(release: Release) -> None:
    with step("a single pod starts, gets its domains, is tested, restarts and still has what it had"):
        pod = release.pod("StatefulSet", "heronry-single")
        with ThreadPoolExecutor() as helm:
            # Helm starts the job without waiting for the pod.
            applying = helm.submit(release.hook, "Job", "heronry-apply", pod)
            start(pod)
            code, output = applying.result()
        assert code == 0 and "add policy bücher.example" in output, output
        release.passes_hooks(pod)
        pod.heronry("user", "add", f"juliet@{DOMAIN}", "--password", "wherefore")
        pod.stop()
        start(pod)
        assert pod.heronry("user", "list") == f"juliet@{DOMAIN}\n"
        assert "isolated     yes" in pod.heronry("domain", "show", "bücher.example")
        pod.stop()


def grow_and_shrink(release: Release, cores: list[Pod], edges: list[Pod]) -> None:
    with step("the cluster grows to five cores and six edges, and the new cores get replicas"):
        start(*cores[3:], *edges[2:])
        settle(cores[0], 5, 6)
    with step("an upgrade to three cores is refused until two have been drained"):
        code, output = release.hook("Job", "heronry-upgrade-check", edges[0])
        assert code != 0 and "has not left" in output, output
        for core in reversed(cores[3:]):
            cores[0].heronry("cluster", "drain", "--wait", f"{core.name}.heronry-peers:5269")
        settle(cores[0], 3, 6)
        release.passes_hooks(edges[0])
        for core in cores[3:]:
            core.stop()
    with step("the four oldest edges hand their devices over and leave"):
        for edge in edges[:4]:
            edge.stop()
        settle(cores[0], 3, 2)


def suffer(cores: list[Pod], edges: list[Pod], devices: Devices) -> None:
    with step("a renewed certificate is shown to devices"):
        for edge in edges:
            renew_certificate(edge)
    with step("a core restarts, with its hook and within its grace period"):
        cores[1].stop()
        start(cores[1])
        settle(cores[0], 3, 2)
    with step("a core is killed and comes back with an empty disk: it has all replicas again"):
        cores[2].kill()
        cores[2].lose_volume()
        start(cores[2])
        settle(cores[0], 3, 2)
        cores[0].heronry("cluster", "check")
    with step("none of that has ended a connection"):
        assert devices.sockets_lost() == 0
    with step("an edge is killed and restarted in its pod"):
        edges[0].kill()
        start(edges[0])
        settle(cores[0], 3, 2)


def live(release: Release, count: int) -> None:
    cores = [release.pod("StatefulSet", "heronry-core", number) for number in range(5)]
    edges = [release.pod("Deployment", "heronry-edge", number) for number in range(6)]
    prometheus = Prometheus(release.root, cores + edges)
    with step("three cores and two edges start at once, found a cluster, and pass `helm test`"):
        start(*cores[:3], *edges[:2])
        settle(cores[0], 3, 2)
        release.passes_hooks(edges[1])
    with step("a stream gets a consumer, and a sink that has nothing to write"):
        cores[0].heronry("stream", "add", "readings", "--topics", "readings/#")
        cores[0].heronry("consumer", "add", "readings", "billing")
        cores[0].heronry("sink", "add", "hook", "--stream", "readings", "--to", f"http://{cores[0].ip}:5280/nowhere")
    with step(f"{count} devices log in and talk"):
        devices = Devices(release.root, count, DOMAIN, edges)
    suffer(cores[:3], edges[:2], devices)
    grow_and_shrink(release, cores, edges)
    with step("no acknowledged message is lost, and sessions were resumed"):
        seen = devices.end()
        counts = ("acknowledged", "lost", "sockets_lost", "sessions_resumed", "sessions_over", "devices_gone")
        print(" " * 11, ", ".join(f"{name.replace('_', ' ')} {seen[name]}" for name in counts))
        assert seen["acknowledged"] > count and seen["lost"] == 0 and seen["devices_gone"] == 0
        assert seen["sessions_resumed"] >= count
        assert seen["sessions_resumed"] >= RESUMED_MIN * (seen["sessions_resumed"] + seen["sessions_over"])
    expressions = sorted({*panel_expressions(), *alert_selectors()})
    with step(f"each of {len(expressions)} expressions of panels and alerts gives something"):
        empty = [expression for expression in expressions if not prometheus.gives_something(expression)]
        assert not empty, "these give nothing:\n" + "\n".join(empty)


def main() -> None:
    isolate()
    with tempfile.TemporaryDirectory(prefix="heronry-chart-", ignore_cleanup_errors=True) as directory:
        root = Path(directory)
        network = Network(root)
        alone = Release(root, network, "--set", "single=true", "--values", str(APPLY))
        cluster = Release(root, network)
        try:
            live_alone(alone)
            live(cluster, int(os.environ.get("DEVICES", "200")))
        except (AssertionError, RuntimeError, TimeoutError, subprocess.TimeoutExpired):
            for pod in alone.pods + cluster.pods:
                if pod.process:
                    print(f"--- {pod.name}\n{pod.log()}", file=sys.stderr)
            raise
        finally:
            for pod in alone.pods + cluster.pods:
                pod.kill()


if __name__ == "__main__":
    main()
