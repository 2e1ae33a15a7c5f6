"""OpenAPI descriptions: what a client that was written for one can no longer send, or no longer gets, by another."""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from clients import API_PORT, HOST, SECRETS, Bench, Node, fetch

Json = dict[str, Any]

METHODS = {"get", "put", "post", "delete", "patch", "head", "options"}
ROLES = [None, "reader", "operator", "administrator"]
# With the direction in which each becomes stricter.
BOUNDS = {"minimum": 1, "minLength": 1, "minItems": 1, "maximum": -1, "maxLength": -1, "maxItems": -1}


def describe(bench: Bench) -> str:
    """The descriptions that the admin port and the HTTP gateway serve."""
    node = Node(bench, 0, f"gateway.http.listen={HOST}:{API_PORT}", SECRETS[0]).start().ready()
    admin = json.loads(node.http("admin.listen", "GET", "/api/v1/openapi.json").body)
    gateway = fetch("GET", f"http://{HOST}:{API_PORT}/openapi.json")
    node.kill()
    return json.dumps({"admin": admin, "gateway": gateway}, indent=1) + "\n"


def lost(bench: Bench, released: str) -> Iterator[str]:
    today = json.loads(describe(bench))
    for name, description in json.loads(released).items():
        yield from Comparison(Description(description), Description(today[name])).operations()


@dataclass
class Description:
    whole: Json

    def resolve(self, part: Json) -> Json:
        if "$ref" not in part:
            return part
        target = self.whole
        for step in part["$ref"].split("/")[1:]:
            target = target[step]
        return self.resolve(target) | without(part, "$ref")

    def operations(self) -> dict[str, Json]:
        """By method and path. No request has the name of a path's parameter, so those go by their place."""
        found = {}
        for path, item in self.whole["paths"].items():
            places = re.findall("{(.*?)}", path)
            for method in sorted(METHODS & set(item)):
                parameters = {}
                for each in map(self.resolve, item.get("parameters", []) + item[method].get("parameters", [])):
                    name = places.index(each["name"]) if each["in"] == "path" else each["name"]
                    parameters[f"{each['in']} {name}"] = each
                found[f"{method.upper()} {re.sub('{.*?}', '{}', path)}"] = item[method] | {"parameters": parameters}
        return found

    def variants(self, schema: Json | bool) -> list[Json]:
        """The alternatives of a schema, each with at most one type and one value, however it writes them."""
        if isinstance(schema, bool):
            return [{}] if schema else []
        schema = self.resolve(schema)
        if "allOf" in schema:
            found = self.variants(without(schema, "allOf"))
            for part in schema["allOf"]:
                found = [both(one, other) for one in found for other in self.variants(part)]
            return found
        for choice in ("oneOf", "anyOf"):
            if choice in schema:
                others = [variant for part in schema[choice] for variant in self.variants(part)]
                return [both(one, other) for one in self.variants(without(schema, choice)) for other in others]
        if "enum" in schema or "const" in schema:
            kinds = {str: "string", bool: "boolean", int: "integer", float: "number"}
            values = schema.get("enum", [schema.get("const")])
            return [{"type": "null"} if each is None else {"type": kinds[type(each)], "const": each} for each in values]
        if isinstance(schema.get("type"), list):
            return [{"type": kind} if kind == "null" else schema | {"type": kind} for kind in schema["type"]]
        return [schema]


class Comparison:
    """Each method yields what the old description has at a place, and the new one has not."""

    def __init__(self, old: Description, new: Description) -> None:
        self.old, self.new = old, new
        # The schemas that are being compared, since one may contain itself.
        self.entered: list[tuple[Any, Any]] = []

    def operations(self) -> Iterator[str]:
        today = self.new.operations()
        for at, old in self.old.operations().items():
            if not (new := today.get(at)):
                yield f"{at} is gone"
                continue
            if old.get("operationId") not in (None, new.get("operationId")):
                yield f"{at} has another operationId"
            if ROLES.index(new.get("x-role")) > ROLES.index(old.get("x-role")):
                yield f"{at} needs a higher role"
            yield from self.fields(at, as_object(old["parameters"]), as_object(new["parameters"]), True)
            before, now = self.old.resolve(old.get("requestBody", {})), self.new.resolve(new.get("requestBody", {}))
            if now.get("required") and not before.get("required"):
                yield f"{at} body is required"
            yield from self.content(f"{at} body", before, now, True)
            for status, answer in old["responses"].items():
                if status not in new["responses"]:
                    yield f"{at} {status} is gone"
                    continue
                before, now = self.old.resolve(answer), self.new.resolve(new["responses"][status])
                yield from self.content(f"{at} {status}", before, now, False)

    def content(self, at: str, old: Json, new: Json, is_input: bool) -> Iterator[str]:
        for media, before in old.get("content", {}).items():
            if (now := new.get("content", {}).get(media)) is None:
                yield f"{at} {media} is gone"
                continue
            for key in ("schema", "x-itemSchema"):
                if key in before:
                    yield from self.schema(at, before[key], now.get(key, {}), is_input)

    def schema(self, at: str, old: Any, new: Any, is_input: bool) -> list[str]:
        if (old, new) in self.entered:
            return []
        self.entered.append((old, new))
        before, now, losses = self.old.variants(old), self.new.variants(new), []
        for variant in before:
            heirs = [list(self.variant(at, variant, each, is_input)) for each in now if covers(each, variant, is_input)]
            if heirs:
                losses += min(heirs, key=len)
            elif is_input or variant.get("type") not in (None, "null"):
                losses.append(f"{at} is no longer {variant.get('const', variant.get('type', 'anything'))}")
        kinds = {variant.get("type") for variant in before}
        if not is_input and None not in kinds:
            losses += [f"{at} may be {kind or 'anything'}" for kind in {each.get("type") for each in now} - kinds]
        if is_input and isinstance(old, dict) and old.get("default") is not None:
            # An empty default is as good as none.
            if (old["default"] or None) != (isinstance(new, dict) and new.get("default") or None):
                losses.append(f"{at} has another default")
        self.entered.pop()
        return losses

    def variant(self, at: str, old: Json, new: Json, is_input: bool) -> Iterator[str]:
        yield from self.fields(at, old, new, is_input)
        for key in ("items", "additionalProperties"):
            if old.get(key):
                yield from self.schema(f"{at}[]", old[key], new.get(key, {}), is_input)
        if is_input:
            for bound, sign in BOUNDS.items():
                if bound in new and (bound not in old or sign * new[bound] > sign * old[bound]):
                    yield f"{at} has a stricter {bound}"
            if new.get("pattern") not in (None, old.get("pattern")):
                yield f"{at} has another pattern"

    def fields(self, at: str, old: Json, new: Json, is_input: bool) -> Iterator[str]:
        before, now = old.get("required", []), new.get("required", [])
        if is_input:
            yield from (f"{at} {name} is required" for name in now if name not in before)
        for name, schema in old.get("properties", {}).items():
            if name not in new.get("properties", {}):
                yield f"{at} {name} is gone"
                continue
            if not is_input and name in before and name not in now:
                yield f"{at} {name} may be absent"
            yield from self.schema(f"{at} {name}", schema, new["properties"][name], is_input)


def covers(new: Json, old: Json, is_input: bool) -> bool:
    """Whether a variant has the type and the value of another."""
    wider = [None, "number"] if is_input and old.get("type") == "integer" else [None]
    return new.get("type") in (old.get("type"), *wider) and (
        new.get("const") in (None, old.get("const")) or (not is_input and "const" not in old)
    )


def as_object(parameters: dict[str, Json]) -> Json:
    return {
        "properties": {name: each.get("schema", {}) for name, each in parameters.items()},
        "required": [name for name, each in parameters.items() if each.get("required")],
    }


def both(one: Json, other: Json) -> Json:
    properties = one.get("properties", {}) | other.get("properties", {})
    return one | other | {"properties": properties, "required": one.get("required", []) + other.get("required", [])}


def without(part: Json, key: str) -> Json:
    return {name: value for name, value in part.items() if name != key}
