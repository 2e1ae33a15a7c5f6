"""compare.py --heronry PROGRAM: checks that a program has all that the interfaces of the releases had."""

import gzip
from types import ModuleType

from clients import HERE, Bench, isolate, run
from interfaces import commands, configuration, openapi, protobuf

FILES = {
    commands: "help.txt.gz",
    configuration: "defaults.txt.gz",
    openapi: "openapi.json.gz",
    protobuf: "protobuf.txt.gz",
}
# Losses as a check prints them, which are intended and which docs/operate/upgrading.md announces.
ANNOUNCED = {"limits.things.twin_fields_max is 2500, and was 128"}


def compare(bench: Bench, interface: ModuleType) -> None:
    files = sorted(HERE.glob(f"*/{FILES[interface]}"))
    assert files, f"no release has {FILES[interface]}"
    for file in files:
        lost = set(interface.lost(bench, gzip.decompress(file.read_bytes()).decode())) - ANNOUNCED
        assert not lost, "\n".join([f"since {file.parent.name}:", *sorted(lost)])


def check_commands(bench: Bench) -> None:
    compare(bench, commands)


def check_configuration(bench: Bench) -> None:
    compare(bench, configuration)


def check_openapi(bench: Bench) -> None:
    compare(bench, openapi)


def check_protobuf(bench: Bench) -> None:
    compare(bench, protobuf)


if __name__ == "__main__":
    isolate()
    run(globals())
