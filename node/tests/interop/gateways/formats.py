"""Formats and schemas, with the files of docs/data/payloads.md and the bytes of other projects' encoders."""

import json
import re
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import amqp_client
from aiocoap import PUT
from bench import PASSWORD, PATIENCE, Bench, Node, run, tool, until
from coap_clients import Udp
from curl import Api, single
from one_value import PORTS

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[3]
SCHEMA, POLICY, VERDICT, DECLARED = re.findall(r"```\w+\n(.*?)```", (ROOT / "docs/data/payloads.md").read_text(), re.S)
TOPIC = "pumps/7/state"


def stranger(environment: str, *arguments: str, given: bytes = b"") -> bytes:
    python = tool("venv.sh", str(HERE / f"{environment}-requirements.txt"))
    return subprocess.check_output([python, "-B", *arguments], input=given)


def cbor(value: object) -> bytes:
    return stranger("formats", "-c", f"import cbor2, sys; sys.stdout.buffer.write(cbor2.dumps({value!r}, canonical=True))")


def saved(bench: Bench, name: str, text: str) -> str:
    (file := bench.directory / name).write_text(text)
    return str(file)


def failure(node: Node, *arguments: str) -> str:
    ended = node.attempt(*arguments)
    assert ended.returncode != 0, ended
    return ended.stdout + ended.stderr


def publish(bench: Bench, topic: str, payload: bytes) -> str:
    """What mosquitto_pub says about a publish with QoS 1."""
    login = ["-h", bench.host, "-p", str(PORTS["mqtt"]), "-u", "juliet", "-P", PASSWORD, "-i", "pump"]
    command = ["mosquitto_pub", "-V", "5", *login, "-q", "1", "-t", topic, "-s"]
    return subprocess.run(command, input=payload, capture_output=True, timeout=PATIENCE).stderr.decode()


def recording(bench: Bench) -> tuple[Node, Api]:
    node, api = single(bench, *(f"gateway.{name}.listen={bench.host}:{port}" for name, port in PORTS.items()))
    node.command("stream", "add", "all", "--topics", "#")
    return node, api


def decoded(node: Node) -> list:
    return [json.loads(json.loads(line)["decoded"]) for line in node.command("stream", "read", "all", "--json").splitlines()]


def check_a_schema_is_tried_and_then_refuses_in_every_protocol(bench: Bench) -> None:
    node, api = recording(bench)
    schema, policy = saved(bench, "state.json", SCHEMA), saved(bench, "policy.toml", POLICY)
    values = [{"rpm": 1450, "bar": 2.75, "litres": 2**70, "at": 1798373504.0}, {"rpm": 3001}]
    good, bad = map(cbor, values)
    assert [publish(bench, TOPIC, payload) for payload in (good, bad)] == ["", ""]
    tried = failure(node, "schema", "try", schema, "--stream", "all", "--format", "cbor")
    assert "1 record: the field `/rpm`" in tried and "2 records checked, 1 invalid" in tried, tried
    assert "the domain lacks" in failure(node, "policy", "apply", policy)
    node.command("schema", "add", "pump-state", schema)
    node.command("policy", "apply", policy)
    assert "the policy names it" in failure(node, "schema", "remove", "pump-state")

    assert "Payload format invalid" in publish(bench, TOPIC, bad)
    assert VERDICT.strip() in node.command("why-not", "juliet/pump", TOPIC)
    assert "`/rpm`" in api(400, "PUT", f"/v1/topics/{TOPIC}", bad).json()["detail"]
    Udp(bench)("4.00", PUT, f"ps/{TOPIC}", good[:-1])
    assert amqp_client.start(bench, address=TOPIC, message={"body": "81" * 1000}, outcome="rejected").wait() == 0
    requests = (f"HTTP PUT /v1/topics/{TOPIC}: ", f"CoAP /ps/{TOPIC}: ", "AMQP: ")
    until(lambda: all(request in node.command("why-not", "juliet") for request in requests))
    assert "is no CBOR" in failure(node, "publish", TOPIC, "on")
    api(200, "PUT", f"/v1/topics/{TOPIC}", good)
    assert decoded(node) == [*values, values[0]]
    assert 'maximum of 3000]  {"rpm":3001}' in node.command("stream", "read", "all")
    assert node.metric('heronry_pubsub_payloads_invalid_total{outcome="refused"}') == 5


def check_a_misspelt_keyword_is_named(bench: Bench) -> None:
    node, _ = recording(bench)
    text = '{"maximun": 3, "unit": "bar"}'
    schema = saved(bench, "state.json", text)
    file = saved(bench, "all.toml", f"[[domain]]\nname = 'localhost'\n[[domain.schema]]\nname = 'b'\ntext = '{text}'")
    for command in (["schema", "add", "a", schema], ["schema", "try", schema, "--stream", "all"], ["apply", file]):
        ended = node.attempt(*command)
        assert ended.returncode == 0 and "did you mean `maximum`?" in ended.stderr and "`unit`" not in ended.stderr, ended


def check_a_file_declares_a_message_of_protobuf(bench: Bench) -> None:
    node, _ = recording(bench)
    file = saved(bench, "all.toml", DECLARED)
    assert "add schema meter of localhost" in node.command("apply", file)
    assert "nothing to change" in node.command("apply", file)
    proto = saved(bench, "meter.proto", node.command("schema", "show", "meter"))
    protoc = ["-m", "grpc_tools.protoc", f"-I{bench.directory}", "--encode=Reading", proto]
    reading = stranger("formats", *protoc, given=b"watt_hours: 18446744073709551615 volts: 229.9")
    publish(bench, "meters/1", reading)
    assert decoded(node) == [{"watt_hours": 2**64 - 1, "volts": 229.9, "is_tripped": False}]
    assert publish(bench, "meters/1", reading[:-1]) == ""
    assert "taken with a warning" in node.command("why-not", "juliet/pump", "meters/1")
    bare = saved(bench, "bare.toml", "[[domain]]\nname = 'localhost'")
    node.command("apply", bare, "--prune", "--allow-removal", "localhost/all")
    assert json.loads(node.command("schema", "list", "--json")) == []


def check_a_message_with_imports_comes_from_a_folder_or_from_protoc(bench: Bench) -> None:
    node, _ = recording(bench)
    (folder := bench.directory / "protos").mkdir()
    (folder / "place.proto").write_text('syntax = "proto3"; package shared; message Place { sint32 floor = 1; }')
    uplink = 'syntax = "proto3"; import "place.proto"; message Uplink { shared.Place place = 1; optional bool late = 2; }'
    (folder / "uplink.proto").write_text(uplink)
    protoc, built = ["-m", "grpc_tools.protoc", f"-I{folder}", "uplink.proto"], str(bench.directory / "uplink.binpb")
    stranger("formats", *protoc, "--include_imports", f"-o{built}")
    node.command("schema", "add", "up", built, "--message", "Uplink")
    node.command("policy", "apply", saved(bench, "up.toml", "[[topics]]\nfilter = 'up'\nformat = 'protobuf'\nschema = 'up'"))
    publish(bench, "up", stranger("formats", *protoc, "--encode=Uplink", given=b"place { floor: -1 }"))
    assert decoded(node) == [{"place": {"floor": -1}}]
    assert "1 record checked, 0 invalid" in node.command("schema", "try", str(folder / "uplink.proto"), "--stream", "all")
    declared = "[[domain]]\nname = 'localhost'\n[[domain.schema]]\nname = 'up'\nfile = 'protos'\nmessage = 'Uplink'"
    assert "nothing to change" in node.command("apply", saved(bench, "all.toml", declared))


def check_records_of_sparkplug_have_the_names_of_their_birth(bench: Bench) -> None:
    node, _ = recording(bench)
    node.command("policy", "apply", saved(bench, "policy.toml", "[[topics]]\nfilter = 'spBv1.0/#'\nformat = 'sparkplug'"))
    stranger("sparkplug", str(HERE / "sparkplug_aliases.py"), str(bench.directory))
    for kind, name in (("NBIRTH", "first"), ("NDATA", "values"), ("NBIRTH", "second"), ("NDATA", "values")):
        publish(bench, f"spBv1.0/plant/{kind}/juliet", (bench.directory / name).read_bytes())
    data = [{metric["name"]: metric["value"] for metric in record["metrics"]} for record in decoded(node)[1::2]]
    assert data == [{"flow": 201, "level": 202}, {"flow": 202, "level": 201}], data


def check_schemas_that_are_added_at_once_all_stay(bench: Bench) -> None:
    _, edges = bench.cluster()
    node = edges[0]
    file, names = saved(bench, "state.json", SCHEMA), list("abcdef")
    with ThreadPoolExecutor(len(names)) as pool:
        list(pool.map(lambda name, at: at.command("schema", "add", name, file), names, edges * 3))
    assert "has no policy" in node.command("policy", "show")
    assert "refers to itself" in failure(node, "schema", "add", "a", saved(bench, "loop.json", '{"$ref": "#"}'))
    node.command("policy", "apply", saved(bench, "policy.toml", "# nothing"))
    node.command("schema", "remove", names.pop())
    assert [schema["name"] for schema in json.loads(node.command("schema", "list", "--json"))] == names


if __name__ == "__main__":
    run(globals())
