"""Protocol buffers: the gRPC methods, and the fields and values of all messages in `proto`."""

import re
from collections.abc import Iterator

from clients import LAST_RELEASE, ROOT, Bench, file_of


def describe(_: Bench) -> str:
    names = re.findall(r"\S+\.proto", file_of(LAST_RELEASE, "proto/heronry/v1"))
    sources = [file_of(LAST_RELEASE, f"proto/heronry/v1/{name}") for name in names]
    return "".join(f"{line}\n" for source in sources for line in declarations(source))


def lost(_: Bench, released: str) -> Iterator[str]:
    today = {line for file in (ROOT / "proto").rglob("*.proto") for line in declarations(file.read_text())}
    yield from (f"{line} is gone" for line in released.splitlines() if line not in today)


def declarations(source: str) -> Iterator[str]:
    """Each method, field and value after the names of all that it is in, without comments and options."""
    scope = []
    for text, end in re.findall(r"([^;{}]*)([;{}])", re.sub(r"//.*|(?s:/\*.*?\*/|\[.*?\])", "", source)):
        words = re.findall(r"[\w.-]+|\S", text)
        if words[:1] == ["package"]:
            scope = [words[1]]
        elif words[:1] == ["rpc"] or ("=" in words and words[0] not in ("syntax", "option")):
            yield f"{'.'.join(scope)}: {' '.join(words)}"
        if end == "{":
            scope.append(words[1])
        elif end == "}":
            scope.pop()
