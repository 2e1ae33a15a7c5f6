"""Keeps `config` in the chart's schema equal to the broker's keys, so that Helm refuses one that does not exist.

As a program it writes the schema; docs/reference/configuration.md, which the broker writes, has the keys.
"""

import json
import re
from typing import Any

from chart import CHART

SCHEMA = CHART / "values.schema.json"
PAGE = CHART.parents[1] / "docs/reference/configuration.md"
# What the chart sets itself, from values of its own.
OURS = {
    "domains",
    "roles",
    "admin.listen",
    "backup.keep",
    "backup.key_file",
    "backup.to",
    "component.listen",
    "component.secrets",
    "edge.c2s",
    "edge.c2s_tls",
    "federation.enabled",
    "federation.listen",
    "federation.listen_tls",
    "edge.http",
    "edge.https",
    "gateway.accept",
    "gateway.broker",
    "gateway.secret",
    "limits.edge.connections_max",
    "limits.edge.handovers_per_second_max",
    "peer.advertise",
    "peer.bootstrap",
    "peer.ca",
    "peer.certificate",
    "peer.insecure",
    "peer.key",
    "peer.listen",
    "peer.machine",
    "peer.seeds",
    "peer.settings",
    "peer.zone",
    "sinks.broker",
    "sinks.run",
    "storage.data",
    "tls.certificate",
    "tls.key",
    "upload.listen",
    "upload.store",
    "upload.tls",
    "upload.url",
}

Schema = dict[str, Any]


def leaf(takes: str) -> Schema:
    """What a key takes, as the page says it."""
    choices = re.findall("`(.*?)`", takes)
    if takes.startswith("a list"):
        each = {"enum": choices} if "each one of" in takes else {"type": "string"}
        return {"type": "array", "items": each}
    if takes.startswith("one of"):
        return {"enum": choices}
    if takes == "true or false":
        return {"type": "boolean"}
    if takes.startswith("a whole number"):
        return {"type": "integer", "minimum": 0}
    if takes == "a number":
        return {"type": "number"}
    return {"type": "string"}


def config() -> Schema:
    """The schema of `config`."""
    schema: Schema = {
        "type": "object",
        "description": "Keys of the broker: docs/reference/configuration.md",
        "additionalProperties": False,
        "properties": {},
    }
    for key, takes in re.findall(r"^### `(\S+)`$.*?^- takes (.*?)$", PAGE.read_text(), re.MULTILINE | re.DOTALL):
        if key in OURS or re.fullmatch(r"gateway\.\w+\.listen\w*", key):
            continue
        *sections, name = key.split(".")
        at = schema
        for section in sections:
            at = at["properties"].setdefault(
                section, {"type": "object", "additionalProperties": False, "properties": {}}
            )
        at["properties"][name] = leaf(takes)
    return schema


def text(value: Any, indent: str = "") -> str:
    """JSON in which whatever fits on a line is on one."""
    line = json.dumps(value, ensure_ascii=False)
    if not isinstance(value, dict) or len(indent + line) <= 140:
        return line
    deeper = indent + "  "
    members = [f"{deeper}{json.dumps(name)}: {text(member, deeper)}" for name, member in value.items()]
    return "{\n" + ",\n".join(members) + f"\n{indent}}}"


def current() -> str:
    """The whole schema as it should be."""
    schema = json.loads(SCHEMA.read_text())
    schema["properties"]["config"] = config()
    return text(schema) + "\n"


if __name__ == "__main__":
    SCHEMA.write_text(current())
