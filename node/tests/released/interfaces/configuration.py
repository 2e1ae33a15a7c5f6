"""Configuration keys: a line `KEY = DEFAULT` for each, and `KEY takes VALUE` for each value of a choice."""

import re
from collections.abc import Iterator

from clients import Bench, program, released_page

NOT_SET = "not set"
# A key without a default takes one of these.
SAMPLES = ["1", "true", "1s", "1MiB", "127.0.0.1:1", "example.org", "https://example.org/a-text-that-is-long-enough"]


def describe(bench: Bench) -> str:
    lines = [f"{key} = {value}" for key, value in shown(bench).items()]
    for entry in released_page("configuration").split("\n### `")[1:]:
        values = re.findall("`(.*?)`", "".join(re.findall("\n- takes .*one of (.*)", entry)))
        lines += [f"{entry.split('`')[0]} takes {value}" for value in values]
    return "".join(f"{line}\n" for line in sorted(lines))


def lost(bench: Bench, released: str) -> Iterator[str]:
    today = shown(bench)
    for key, verb, value in (line.split(" ", 2) for line in released.splitlines()):
        if verb == "takes":
            if not shown(bench, f"--set={key}={value}"):
                yield f"{key} no longer takes {value}"
        elif today.get(key) != value and not is_respelt(bench, today, key, value):
            yield f"{key} is {today.get(key, 'gone')}, and was {value}"


def is_respelt(bench: Bench, today: dict[str, str], key: str, default: str) -> bool:
    """Whether the key has become an alias, or its default is only written in another way."""
    if default == NOT_SET:
        return key not in today and any(shown(bench, f"--set={key}={sample}") for sample in SAMPLES)
    file = bench.directory / "one-key.toml"
    file.write_text(f"{key} = {default}\n")
    return shown(bench, f"--config={file}") == today


def shown(bench: Bench, *flags: str) -> dict[str, str]:
    """The value of each key; nothing if the flags are refused."""
    values, section = {}, ""
    for line in program(bench, "config", "show", *flags).stdout.splitlines():
        if line.startswith("["):
            section = f"{line[1:-1]}."
        elif match := re.fullmatch(r"(\w+) = (.*)|# (\w+) =", line):
            values[section + (match[1] or match[3])] = match[2] or NOT_SET
    return values
