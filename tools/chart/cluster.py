"""The chart at a real control plane: what the API server refuses, where the scheduler puts pods, and upgrades.

Each check has a namespace and hosts of its own. Arguments are parts of the names of the checks to run.
"""

import json
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

import yaml

from chart import CHART, Manifest, Refused, helm, until
from control_plane import PATIENCE, ControlPlane
from network import isolate

HERE = Path(__file__).parent
# The last release whose Services have the affinity ClientIP by default.
RELEASED = "8403b22"
GATEWAYS = "gateways.ports.http=80,gateways.pods.count=2"


class Site:
    """A namespace that enforces the Pod Security level `restricted`, with hosts that only its pods use."""

    def __init__(self, plane: ControlPlane, name: str) -> None:
        self.plane, self.name, self.hosts = plane, name, 0
        self.core, self.apps = f"/api/v1/namespaces/{name}", f"/apis/apps/v1/namespaces/{name}"
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        plane.send("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})
        plane.add_volumes(name, 5)

    def add_hosts(self, count: int, taint: str | None = None, processors: int = 8) -> None:
        for _ in range(count):
            self.hosts += 1
            self.plane.add_host(f"{self.name}-{self.hosts}", {"site": self.name}, taint, processors)

    def install(self, values: str = "", *flags: str, chart: Path = CHART, release: str = "heronry") -> None:
        here = [f"{pods}.nodeSelector.site={self.name}" for pods in ("cores", "edges", "gateways.pods")]
        ours = ",".join(
            [*here, f"cores.volume.storageClass={self.name}", "monitoring.dashboards.enabled=false", values]
        )
        helm("install", release, chart, "--namespace", self.name, "--set", ours, *flags)

    def upgrade(self, values: str, *flags: str, hooks: bool = False) -> str:
        how = [*(flags or ["--reset-then-reuse-values"]), f"--no-hooks={not hooks}"]
        return helm("upgrade", "heronry", CHART, "--namespace", self.name, "--set", values, *how)

    def refusal(self, values: str) -> str:
        """Why an upgrade is refused, which must be before it has changed anything."""
        before = helm("history", "heronry", "--namespace", self.name)
        try:
            self.upgrade(values)
        except Refused as refused:
            assert helm("history", "heronry", "--namespace", self.name) == before, f"it began: {refused}"
            return str(refused)
        raise AssertionError(f"{values} is accepted")

    def pods(self, prefix: str) -> list[Manifest]:
        pods = self.plane.get(f"{self.core}/pods")["items"]
        return [pod for pod in pods if pod["metadata"]["name"].startswith(f"heronry-{prefix}")]

    def placed(self, prefix: str, count: int) -> list[int]:
        """Waits until so many of these pods have a host; gives how many each host has, the most first."""

        def hosts() -> Counter[str]:
            return Counter(filter(None, (pod["spec"].get("nodeName") for pod in self.pods(prefix))))

        try:
            until(f"{count} pods {prefix} have a host", PATIENCE, lambda: hosts().total() >= count)
        except TimeoutError as error:
            raise TimeoutError(f"{error}: {[pod['status'] for pod in self.pods(prefix)]}") from error
        return sorted(hosts().values(), reverse=True)

    def finish_jobs(self) -> None:
        """Helm waits for the jobs of hooks, and no host here runs a pod."""
        for pod in self.plane.get(f"{self.core}/pods?labelSelector=job-name")["items"]:
            if pod["status"]["phase"] != "Succeeded":
                self.finish(pod)

    def finish(self, pod: Manifest) -> None:
        status = {"status": {"phase": "Succeeded"}}
        self.plane.send("PATCH", f"{self.core}/pods/{pod['metadata']['name']}/status", status)

    def secrets(self) -> dict[str, Manifest]:
        found = self.plane.get(f"{self.core}/secrets?labelSelector=app.kubernetes.io/name=heronry")["items"]
        return {secret["metadata"]["name"]: secret["data"] for secret in found}

    def affinity(self, service: str) -> str:
        return str(self.plane.get(f"{self.core}/services/heronry-{service}")["spec"]["sessionAffinity"])


def check_accepted_values_install(site: Site) -> None:
    for number, values in enumerate(sorted((HERE / "accepted").glob("*.yaml"))):
        # This cluster has no cert-manager.
        if values.stem != "cert-manager":
            with ThreadPoolExecutor() as pool:
                installing = pool.submit(site.install, "", "--values", str(values), release=f"r{number}")
                while wait([installing], timeout=0.5).not_done:
                    site.finish_jobs()
                installing.result()


def check_any_name_of_a_release_installs(site: Site) -> None:
    for release in ("y", "1st", "2026", "1e3", "eu.fleet", "long-" * 10 + "one"):
        site.install(GATEWAYS, release=release)


def check_cores_are_placed_beside_a_tainted_host(site: Site) -> None:
    site.add_hosts(2)
    site.add_hosts(1, taint="node-role.kubernetes.io/control-plane")
    site.install()
    assert site.placed("core", 3) == [2, 1]
    site.add_hosts(1)
    site.upgrade("cores.count=5")
    assert site.placed("core", 5) == [2, 2, 1]


def check_strict_cores_wait_for_hosts_of_their_own(site: Site) -> None:
    site.add_hosts(2)
    site.install("cores.spread=strict")
    assert site.placed("core", 2) == [1, 1]
    until("the third core waits", PATIENCE, lambda: "topology spread" in json.dumps(site.pods("core")))
    site.add_hosts(1)
    assert site.placed("core", 3) == [1, 1, 1]


def check_preferred_cores_are_placed_beside_a_full_host(site: Site) -> None:
    site.add_hosts(2)
    site.add_hosts(1, processors=0)
    site.install("cores.spread=preferred")
    assert site.placed("core", 3) == [2, 1]


def check_edges_and_gateways_spread_over_hosts_without_zones(site: Site) -> None:
    # By room alone all would go to the large one.
    site.add_hosts(1, processors=2)
    site.add_hosts(1, processors=256)
    site.install(GATEWAYS)
    assert (site.placed("edge", 2), site.placed("gateway", 2)) == ([1, 1], [1, 1])

    def guarded() -> list[int]:
        budgets = site.plane.get(f"/apis/policy/v1/namespaces/{site.name}/poddisruptionbudgets")["items"]
        return [budget["status"]["expectedPods"] for budget in budgets]

    until("cores, edges and gateways have disruption budgets", PATIENCE, lambda: guarded() == [3, 2, 2])


def check_hooks_run_where_all_hosts_are_tainted(site: Site) -> None:
    site.add_hosts(3, taint="fleet")
    site.install(",".join(f"{pods}.tolerations[0].key=fleet" for pods in ("cores", "edges")))
    with ThreadPoolExecutor() as pool:
        for pod, action in [
            ("upgrade-check", lambda: site.upgrade("edges.count=3", hooks=True)),
            ("test", lambda: helm("test", "heronry", "--namespace", site.name)),
        ]:
            running = pool.submit(action)
            site.placed(pod, 1)
            (hook,) = site.pods(pod)
            assert hook["spec"]["nodeName"].startswith(site.name)
            site.finish(hook)
            running.result()


def check_volumes_grow_as_the_refusal_says(site: Site) -> None:
    site.add_hosts(3)
    site.install("cores.volume.size=0.5Ti")
    site.placed("core", 3)
    pods = [pod["metadata"]["uid"] for pod in site.pods("core")]
    site.upgrade("cores.volume.size=524288Mi")
    assert "Only new volumes get another class" in site.refusal("cores.volume.storageClass=fast")
    assert "restore a backup" in site.refusal("single=true")
    assert "patch" not in site.refusal("cores.volume.size=1Gi")
    said = site.refusal("cores.volume.size=2Ti")
    for claim, patch in re.findall(r"patch pvc (\S+) -p '(.*)'", said):
        site.plane.send("PATCH", f"{site.core}/persistentvolumeclaims/{claim}", json.loads(patch))
    (cores,) = re.findall(r"delete statefulset (\S+) --cascade=orphan", said)
    site.plane.send("DELETE", f"{site.apps}/statefulsets/{cores}?propagationPolicy=Orphan")
    until("the StatefulSet is gone", PATIENCE, lambda: not site.plane.get(f"{site.apps}/statefulsets")["items"])
    site.upgrade("cores.volume.size=2Ti")
    until("it has its pods", PATIENCE, lambda: all("ownerReferences" in pod["metadata"] for pod in site.pods("core")))
    assert [pod["metadata"]["uid"] for pod in site.pods("core")] == pods
    claims = site.plane.get(f"{site.core}/persistentvolumeclaims")["items"]
    assert [claim["spec"]["resources"]["requests"]["storage"] for claim in claims] == ["2Ti"] * 3


def check_services_suit_any_load_balancer(site: Site) -> None:
    site.install(f"{GATEWAYS},web.enabled=true,service.loadBalancerClass=example.org/one")
    assert (site.affinity("web"), site.affinity("gateways")) == ("None", "None")
    assert "delete the Service first" in site.refusal("service.loadBalancerClass=example.org/other")
    for kind in ("NodePort", "ClusterIP", "LoadBalancer"):
        site.upgrade(f"service.type={kind},web.service.type={kind},web.service.sessionAffinity=ClientIP")
    assert site.affinity("web") == "ClientIP"


def check_autoscaling_takes_no_edges_away(site: Site) -> None:
    edges = f"{site.apps}/deployments/heronry-edge"
    site.install("edges.count=6")
    for values in ("edges.autoscaling.enabled=true", "edges.autoscaling.max=20"):
        site.upgrade(values)
        assert site.plane.get(edges)["spec"]["replicas"] == 6
    site.plane.send("PATCH", f"{edges}/scale", {"spec": {"replicas": 9}})
    site.upgrade("edges.autoscaling.max=30")
    assert site.plane.get(edges)["spec"]["replicas"] == 9


def released_chart(site: Site) -> Path:
    directory = Path(tempfile.mkdtemp(dir=site.plane.root))
    archive = subprocess.check_output(["git", "archive", f"{RELEASED}:helm/heronry"], cwd=HERE.parents[1])
    subprocess.run(["tar", "-xC", directory], input=archive, check=True)
    return directory


def upgrades_from_the_release(site: Site, reuse: str, affinity_without_balancer: str, *flags: str) -> None:
    site.add_hosts(3)
    site.install(f"{GATEWAYS},web.enabled=true,domain=example.org", *flags, chart=released_chart(site))
    site.placed("core", 3)
    balanced = {"status": {"loadBalancer": {"ingress": [{"hostname": "balancer.example"}]}}}
    site.plane.send("PATCH", f"{site.core}/services/heronry-web/status", balanced)
    secrets = site.secrets()
    assert len(secrets) == 4
    site.upgrade("image.tag=next", reuse)
    assert site.secrets() == secrets
    assert (site.affinity("web"), site.affinity("gateways")) == ("ClientIP", affinity_without_balancer)
    site.upgrade("domain=example.com", reuse)
    assert [name for name, data in site.secrets().items() if data != secrets[name]] == ["heronry-tls"]
    helm("rollback", "heronry", "1", "--namespace", site.name)
    assert site.secrets() == secrets


def check_a_release_upgrades_with_new_defaults(site: Site) -> None:
    upgrades_from_the_release(site, "--reset-then-reuse-values", "None")


def check_a_release_of_helm_3_upgrades_with_all_its_values(site: Site) -> None:
    upgrades_from_the_release(site, "--reuse-values", "ClientIP", "--server-side=false")


def check_the_manifest_is_placed_beside_a_tainted_host(site: Site) -> None:
    site.add_hosts(2)
    site.add_hosts(1, taint="node-role.kubernetes.io/control-plane")
    for item in yaml.safe_load_all((HERE.parents[1] / "docs/kubernetes/heronry.yaml").read_text()):
        if item["kind"] == "StatefulSet":
            item["spec"]["template"]["spec"]["nodeSelector"] = {"site": site.name}
            item["spec"]["volumeClaimTemplates"][0]["spec"]["storageClassName"] = site.name
        group = "/api/v1" if item["apiVersion"] == "v1" else f"/apis/{item['apiVersion']}"
        site.plane.send("POST", f"{group}/namespaces/{site.name}/{item['kind'].lower()}s", item)
    assert site.placed("", 3) == [2, 1]


def main() -> None:
    isolate()
    checks: dict[str, Callable[[Site], None]] = {
        name: it for name, it in globals().items() if name.startswith("check_")
    }
    with tempfile.TemporaryDirectory(prefix="heronry-cluster-", ignore_cleanup_errors=True) as directory:
        plane = ControlPlane(Path(directory))
        for number, (name, check) in enumerate(checks.items()):
            if any(part in name for part in sys.argv[1:] or [""]):
                began = time.monotonic()
                check(Site(plane, f"site{number}"))
                print(
                    f"ok {time.monotonic() - began:5.1f} s  {name.removeprefix('check_').replace('_', ' ')}", flush=True
                )


if __name__ == "__main__":
    main()
