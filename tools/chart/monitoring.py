"""A Prometheus that scrapes the pods, and is asked what the chart's dashboards and alerts ask."""

import json
import re
import subprocess
import time
import urllib.parse
import urllib.request
from collections.abc import Iterable, Iterator
from pathlib import Path

import yaml

from chart import CHART, Pod

ADDRESS = "127.0.0.1:9090"
SCRAPE_SECONDS = 3


def panel_expressions() -> Iterator[str]:
    """The expressions of all panels, with variables as Grafana fills them in."""
    for dashboard in sorted((CHART / "dashboards").glob("*.json")):
        for panel in json.loads(dashboard.read_text())["panels"]:
            for target in panel.get("targets", []):
                expression = target["expr"].replace("$__rate_interval", "30s").replace("$job", "heronry")
                yield re.sub(r"\$[a-z]+", ".*", expression)


def alert_selectors() -> Iterator[str]:
    """The series that alerts are computed from. Their expressions give nothing while all is well."""
    for group in yaml.safe_load((CHART / "alerts/heronry.yaml").read_text())["groups"]:
        for rule in group["rules"]:
            yield from re.findall(r"\b(?:heronry|process)_\w+(?:\{.*?\})?", rule["expr"])


class Prometheus:
    """Scrapes from its start to the end of the program."""

    def __init__(self, directory: Path, pods: Iterable[Pod]) -> None:
        job = {"job_name": "heronry", "static_configs": [{"targets": [f"{pod.ip}:5280" for pod in pods]}]}
        config = directory / "prometheus.yaml"
        config.write_text(json.dumps({"global": {"scrape_interval": f"{SCRAPE_SECONDS}s"}, "scrape_configs": [job]}))
        flags = [f"--config.file={config}", f"--web.listen-address={ADDRESS}", "--log.level=error"]
        self.began = time.time()
        self.process = subprocess.Popen(["prometheus", *flags], cwd=directory)

    def gives_something(self, expression: str) -> bool:
        """Whether the expression had a series at any time."""
        query = {"query": expression, "start": self.began, "end": time.time(), "step": SCRAPE_SECONDS}
        request = urllib.parse.urlencode(query).encode()
        with urllib.request.urlopen(f"http://{ADDRESS}/api/v1/query_range", request) as answer:
            return bool(json.load(answer)["data"]["result"])
