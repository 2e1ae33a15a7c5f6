"""The chart without a cluster: Helm accepts it, and Kubernetes and the broker would accept what it renders."""

import subprocess
import sys
import tempfile
from pathlib import Path

import kubernetes_validate
import yaml

import schema
from chart import CHART, HELM, Manifest, Pod, Refused, named, program, render

HERE = Path(__file__).parent
# The oldest that Chart.yaml allows, and the newest whose schemas are there.
KUBERNETES = ["1.27", "1.37"]


def lint() -> list[str]:
    done = subprocess.run([HELM, "lint", "--strict", "--quiet", CHART], capture_output=True, text=True)
    return [] if done.returncode == 0 else [f"helm lint: {done.stdout}{done.stderr}"]


def keys_of_the_broker() -> list[str]:
    if schema.SCHEMA.read_text() == schema.current():
        return []
    return ["values.schema.json does not have the keys of docs/reference/configuration.md: run 'tools/test-chart.sh update'"]


def schemas(manifests: list[Manifest], version: str) -> list[str]:
    """What Kubernetes of that version would refuse."""
    problems = []
    for manifest in manifests:
        try:
            kubernetes_validate.validate(manifest, version, strict=True)
        except kubernetes_validate.ValidationError as error:
            where = ".".join(str(part) for part in error.path)
            problems.append(
                f"{manifest['kind']} {manifest['metadata']['name']}, Kubernetes {version}: {where}: {error.message}"
            )
        except kubernetes_validate.SchemaNotFoundError:
            if ".k8s.io" in manifest["apiVersion"] or "/" not in manifest["apiVersion"]:
                problems.append(f"Kubernetes {version} has no {manifest['apiVersion']} {manifest['kind']}")
    return problems


def security(manifests: list[Manifest]) -> list[str]:
    """What every pod has to give up."""
    problems = []
    for manifest in manifests:
        spec = manifest.get("spec", {})
        spec = spec if manifest["kind"] == "Pod" else spec.get("template", {}).get("spec", {})
        for container in spec.get("containers", []):
            given_up = container["securityContext"]
            fine = [
                spec["securityContext"]["runAsNonRoot"],
                spec["securityContext"]["seccompProfile"] == {"type": "RuntimeDefault"},
                not spec["automountServiceAccountToken"],
                given_up["readOnlyRootFilesystem"],
                not given_up["allowPrivilegeEscalation"],
                given_up["capabilities"] == {"drop": ["ALL"]},
                "memory" in container["resources"]["limits"],
            ]
            if not all(fine):
                problems.append(f"{manifest['kind']} {manifest['metadata']['name']} may do more than it needs: {fine}")
    return problems


def configurations(manifests: list[Manifest], secrets: list[Manifest], binary: Path) -> list[str]:
    """What the broker would refuse of the pods' configuration. `secrets` stand in for those that others would make."""
    problems = []
    for workload in manifests:
        if workload["kind"] not in ("StatefulSet", "Deployment"):
            continue
        spec, name = workload["spec"]["template"]["spec"], workload["metadata"]["name"]
        only_ipv6 = any("[::]:" in text for manifest in manifests for text in manifest.get("data", {}).values())
        with tempfile.TemporaryDirectory() as directory:
            pod = Pod(
                f"{name}-0", "::1" if only_ipv6 else "127.0.0.1", spec, manifests + secrets, Path(directory), binary
            )
            done = pod.run("heronry", "config", "check", "/etc/heronry/heronry.toml")
            if done.returncode != 0:
                problems.append(f"the broker refuses the configuration of {name}: {done.stderr.strip()}")
    return problems


def stand_ins(manifests: list[Manifest]) -> list[Manifest]:
    """Secrets of the chart by the names that files of values give to those of others."""
    others = {
        "heronry-tls": ["my-tls", "heronry-tls-issued", "2026"],
        "heronry-peer": ["my-peer", "heronry-peer-issued", "on"],
        "heronry-admin": ["my-admin", "1"],
    }
    secrets = [manifest for manifest in manifests if manifest["kind"] == "Secret"]
    return [secret | {"metadata": {"name": name}} for secret in secrets for name in others[secret["metadata"]["name"]]]


def secret_with(name: str, *keys: str) -> Manifest:
    """A secret of a kind that the chart never makes. Each key has 36 letters."""
    return {"kind": "Secret", "metadata": {"name": name}, "data": dict.fromkeys(keys, "YWJj" * 12)}


def accepted(binary: Path) -> list[str]:
    problems = []
    secrets = stand_ins(render())
    secrets += [secret_with("my-key", "key"), secret_with("my-s3", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY")]
    for values in sorted((HERE / "accepted").glob("*.yaml")):
        found: list[str] = []
        try:
            for version in KUBERNETES:
                manifests = render("--values", str(values), kubernetes=version)
                found += schemas(manifests, version)
            found += security(manifests)
            found += configurations(manifests, secrets, binary)
        except Refused as refused:
            found.append(str(refused))
        print(f"{'FAILED' if found else 'ok':<7} {values.stem}: {len(manifests)} objects")
        problems += [f"{values.stem}: {problem}" for problem in found]
    return problems


def upgrades() -> list[str]:
    """An upgrade finds the secrets that were made before, and changes nothing that does not have to change."""
    values = ["--set", "domain=example.org"]
    installed = render(*values)
    again = render(*values, existing=installed)
    moved = render("--set", "domain=example.com", existing=installed)
    problems = []
    for manifest in installed:
        kind, name = manifest["kind"], manifest["metadata"]["name"]
        if manifest != named(again, kind, name):
            problems.append(f"an upgrade with the same values changes the {kind} {name}")
        changes = manifest.get("data") != (named(moved, kind, name) or {}).get("data")
        if kind == "Secret" and changes != (name == "heronry-tls"):
            problems.append(f"another domain should change the certificate for devices alone, not so the Secret {name}")
    return problems


def first_sync(binary: Path) -> list[str]:
    """Argo CD runs the hook of upgrades before anything else of the release exists."""
    job = named(render(), "Job", "heronry-upgrade-check")
    assert job
    with tempfile.TemporaryDirectory() as directory:
        pod = Pod("check", "127.0.0.1", job["spec"]["template"]["spec"], [], Path(directory), binary)
        done = pod.run("heronry", *pod.container["args"])
    return [] if done.returncode == 0 else [f"the hook of upgrades fails in an empty namespace: {done.stderr}"]


def applied_file() -> list[str]:
    """The job gets the file letter by letter, no pod restarts for it, and values without `apply` make no job."""
    values = HERE / "accepted/apply.yaml"
    installed = render("--set", "apply=null")
    upgraded = render("--values", str(values), existing=installed)
    new = [manifest for manifest in upgraded if manifest not in installed]
    if sorted(manifest["kind"] for manifest in new) != ["ConfigMap", "Job"]:
        return [f"a file to apply adds or changes {[manifest['metadata']['name'] for manifest in new]}"]
    expected = {"apply.toml": yaml.safe_load(values.read_text())["apply"]["file"]}
    found = (named(new, "ConfigMap", "heronry-apply") or {}).get("data")
    return [] if found == expected else [f"the file to apply has become {found}"]


def load_test(binary: Path) -> list[str]:
    """The load tool accepts the job's command line and its scenario, and values without `loadTest` make no job."""
    unasked = named(render("--set", "loadTest=null"), "Job", "heronry-load")
    problems = ["there is a load test without values"] if unasked else []
    for values in sorted((HERE / "accepted").glob("load-test*.yaml")):
        manifests = render("--values", str(values))
        job = named(manifests, "Job", "heronry-load")
        assert job
        with tempfile.TemporaryDirectory() as directory:
            pod = Pod("load", "127.0.0.1", job["spec"]["template"]["spec"], manifests, Path(directory), binary)
            given = {"HERONRY_SERVICE_HOST": "127.0.0.1", "JOB_COMPLETION_INDEX": str(job["spec"]["completions"] - 1)}
            done = pod.run(f"{binary}-loadtest", *pod.container["args"], "--check", services=given)
        if done.returncode != 0:
            problems.append(f"the load tool refuses the job of {values.stem}: {done.stderr.strip()}")
    return problems


def admin_tls() -> list[str]:
    """Each pod that answers or asks at an admin port with TLS has the certificate; none that asks has its key."""
    problems = []
    for manifest in render("--values", str(HERE / "accepted/admin-tls.yaml")):
        if manifest["kind"] not in ("StatefulSet", "Deployment", "Job", "Pod"):
            continue
        spec = manifest["spec"].get("template", manifest)["spec"]
        secrets = [volume.get("secret", {}) for volume in spec.get("volumes", [])]
        found = ["items" in secret for secret in secrets if secret.get("secretName") == "heronry-tls"]
        if found != [manifest["kind"] in ("Job", "Pod")]:
            problems.append(f"with admin.tls {manifest['metadata']['name']} has the secrets {secrets}")
    return problems


def will_grace(binary: Path) -> list[str]:
    """Cores and edges have the same, also with the values of a release that had no such value."""
    problems = []
    for values, expected in {
        "single=false": "1m",
        "gateways.willGrace=null": "1m",
        "gateways.willGrace=5m": "5m",
        "gateways.willGrace=": "0s",
    }.items():
        manifests = render("--set", values)
        for workload in (m for m in manifests if m["kind"] in ("StatefulSet", "Deployment")):
            with tempfile.TemporaryDirectory() as directory:
                pod = Pod("a", "127.0.0.1", workload["spec"]["template"]["spec"], manifests, Path(directory), binary)
                if f'\nwill_grace = "{expected}"' not in pod.heronry("config", "show"):
                    problems.append(f"with {values} the will grace of {workload['metadata']['name']} is not {expected}")
    return problems


def certificate() -> list[str]:
    """Other servers ask for the services of a domain by their own names."""
    values = "domain=a.example,tls.issuer.name=ca,tls.furtherNames={mqtt.example},config.muc.service=rooms"
    problems = []
    for more, expected in {
        "federation.enabled=false": "a mqtt",
        "federation.enabled=true": "a pubsub.a rooms.a things.a mqtt",
        "federation.enabled=true,config.things.enabled=false": "a pubsub.a rooms.a mqtt",
        "federation.enabled=true,federation.certifyServices=false": "a mqtt",
    }.items():
        found = named(render("--set", f"{values},{more}"), "Certificate", "heronry-tls")
        if not found or found["spec"]["dnsNames"] != [f"{name}.example" for name in expected.split()]:
            problems.append(f"with {more} the certificate is not for {expected}: {found}")
    return problems


def refused() -> list[str]:
    """Each file begins with what Helm has to say of it."""
    problems = []
    for values in sorted((HERE / "refused").glob("*.yaml")):
        sentence = values.read_text().splitlines()[0].removeprefix("# ")
        try:
            render("--values", str(values))
            problems.append(f"{values.stem} is accepted, and should not be")
        except Refused as said:
            if sentence not in str(said):
                problems.append(f"{values.stem} is refused with\n  {said}\nand not with\n  {sentence}")
        print(f"refused {values.stem}: {sentence}")
    return problems


if __name__ == "__main__":
    failures = lint() + keys_of_the_broker() + accepted(program()) + upgrades() + first_sync(program())
    failures += applied_file() + load_test(program()) + admin_tls() + will_grace(program()) + certificate() + refused()
    for problem in failures:
        print(f"heronry: {problem}", file=sys.stderr)
    sys.exit(1 if failures else 0)
