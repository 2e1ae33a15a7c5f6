#!/usr/bin/env python3
"""The parts of heronry and heronry-loadtest, as `make build` links them on this machine.

materials.py bom       prints the bill of materials, in CycloneDX 1.6
materials.py notices   prints the licence notices of others' parts
"""

import json
import re
import subprocess
import sys
import tomllib
import uuid
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from os import environ
from pathlib import Path
from typing import Any
from urllib.parse import quote

ROOT = Path(__file__).resolve().parents[2]
PROGRAMS = ("heronry-node", "heronry-loadtest")
NOTICE = re.compile(r"(?i)(licen[sc]e|copying|notice|copyright|unlicense)\b(?!.*\.rs$)")
Json = dict[str, Any]


@dataclass
class Part:
    """A crate, or something else that is compiled in."""

    name: str
    version: str
    licence: str  # An SPDX expression.
    kind: str  # The type and namespace of its package URL.
    source: str = ""  # The URL of its repository.
    notices: list[str] = field(default_factory=list)
    authors: list[str] = field(default_factory=list)
    sha256: str = ""  # Of the crate as it is published.
    is_ours: bool = False
    is_patched: bool = False
    needs: set[str] = field(default_factory=set)  # Package URLs.

    @property
    def url(self) -> str:
        """Its package URL, by which scanners look up advisories."""
        return f"pkg:{self.kind}/{self.name}" + (f"@{quote(self.version)}" if self.version else "")


def output(*command: str) -> str:
    """What a command prints, without the compiler flags that only tests have."""
    return subprocess.check_output(command, cwd=ROOT, env={"RUSTFLAGS": "", **environ}, text=True)


def read(file: Path) -> str:
    return file.read_text("utf-8", "replace").strip("\n")


def found(pattern: str, text: str) -> str:
    """The first group of a pattern that must match."""
    if not (match := re.search(pattern, text, re.DOTALL)):
        sys.exit(f"materials.py: a dependency has changed, and no longer has {pattern}")
    return match[1]


def bundled(package: Json) -> Iterator[Part]:
    """The C and C++ libraries that a crate compiles. A crate that links an unknown one ends the program."""
    folder, version = Path(package["manifest_path"]).parent, package["version"].partition("+")[2]

    def library(repository: str, version: str, licence: str, *notices: str) -> Part:
        owner, name = repository.split("/")
        return Part(name, f"v{version}", licence, f"github/{owner}", f"https://github.com/{repository}", list(notices))

    match package["name"]:
        case "librocksdb-sys":
            # RocksDB offers the GPL as an alternative, and contains code of LevelDB and xxHash.
            notices = [read(folder / f"rocksdb/LICENSE.{name}") for name in ("Apache", "leveldb")]
            xxhash = found(r"( \* xxHash - .*?SUCH DAMAGE\.)", read(folder / "rocksdb/util/xxhash.h"))
            yield library("facebook/rocksdb", version, "Apache-2.0 AND BSD-3-Clause AND BSD-2-Clause", *notices, xxhash)
        case "lz4-sys":
            yield library("lz4/lz4", version.removeprefix("lz4-"), "BSD-2-Clause", read(folder / "liblz4/lib/LICENSE"))
        case "libmimalloc-sys":
            folder /= "c_src/mimalloc/v3"
            number = int(found(r"MI_MALLOC_VERSION (\d{5})", read(folder / "include/mimalloc.h")))
            version = f"{number // 10000}.{number // 100 % 100}.{number % 100}"
            yield library("microsoft/mimalloc", version, "MIT", read(folder / "LICENSE"))
        # ring's C is its own.
        case name if package["links"] and name != "ring":
            sys.exit(f"materials.py: {name} links '{package['links']}': describe that library in bundled()")


def crate(package: Json, sha256: str, is_ours: bool) -> Part:
    """The part for a package of `cargo metadata`."""
    folder = Path(package["manifest_path"]).parent
    # The folders of a bundled library also have the licences of programs that are not compiled.
    files = [] if is_ours else sorted(folder.glob("*" if package["name"].endswith("-sys") else "**/*"))
    return Part(
        package["name"],
        package["version"],
        re.sub(" */ *", " OR ", package["license"]),
        "generic" if is_ours else "cargo",
        package["repository"] or "",
        [read(file) for file in files if NOTICE.match(file.name.replace("_", "-")) and file.is_file()],
        package["authors"],
        sha256,
        is_ours,
        is_patched=not is_ours and not package["source"],
    )


def parts() -> list[Part]:
    """Heronry, then all that it contains. Macros, build scripts and the dependencies of tests are not linked."""
    host = output("rustc", "--print=host-tuple").strip()
    metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={host}"))
    packages = {(it["name"], it["version"]): it for it in metadata["packages"]}
    locked = tomllib.loads(read(ROOT / "Cargo.lock"))["package"]
    sums = {(it["name"], it["version"]): it.get("checksum", "") for it in locked}
    ours = next(it for it in packages.values() if it["name"] == PROGRAMS[0])

    rust = output("rustc", "--version").split()[1]
    font = read(ROOT / "node/console/font/LICENSE.txt")
    others = [
        Part("rust", rust, "MIT OR Apache-2.0", "github/rust-lang", "https://github.com/rust-lang/rust"),
        Part("inter", "", "OFL-1.1", "github/rsms", "https://github.com/rsms/inter", [font]),
    ]
    heronry = Part("heronry", ours["version"], ours["license"], "generic", is_ours=True, needs={it.url for it in others})

    # The graph of `cargo metadata` has the features of the whole workspace, and so crates that no program has.
    selection = [f"--package={name}" for name in PROGRAMS]
    tree = output("cargo", "tree", "--locked", "--edges=normal,no-proc-macro", "--prefix=depth", *selection)
    crates: dict[tuple[str, str], Part] = {}
    path = [heronry]
    for depth, name, version in re.findall(r"^(\d+)(\S+) v(\S+)", tree, re.MULTILINE):
        if (key := (name, version)) not in crates:
            crates[key] = crate(packages[key], sums[key], packages[key]["id"] in metadata["workspace_members"])
            for library in bundled(packages[key]):
                others.append(library)
                crates[key].needs.add(library.url)
        path[int(depth) + 1 :] = [crates[key]]
        path[-2].needs.add(crates[key].url)
    return [heronry, *sorted([*crates.values(), *others], key=lambda part: (part.name, part.version))]


def component(part: Part) -> Json:
    """A part as CycloneDX describes it."""
    fields = {
        "type": "library",
        "bom-ref": part.url,
        "purl": part.url,
        "name": part.name,
        "version": part.version,
        "licenses": [{"expression": part.licence}],
        "hashes": part.sha256 and [{"alg": "SHA-256", "content": part.sha256}],
        "externalReferences": part.source and [{"type": "vcs", "url": part.source}],
        "pedigree": part.is_patched and {"notes": f"Changed, as vendor/{part.name}/README.md in Heronry's sources says."},
    }
    return {key: value for key, value in fields.items() if value}


def bom(parts: list[Part]) -> Json:
    """The bill of materials of the first part."""
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "serialNumber": uuid.uuid4().urn,
        "version": 1,
        "metadata": {
            "timestamp": datetime.now(UTC).isoformat(timespec="seconds"),
            "component": component(parts[0]) | {"type": "application"},
        },
        "components": [component(part) for part in parts[1:]],
        "dependencies": [{"ref": part.url, "dependsOn": sorted(part.needs)} for part in parts],
    }


def standard_notice(part: Part, parts: list[Part]) -> str:
    """The text of the licence that a part only names. A licence other than Apache's or MIT's ends the program."""
    choices = [] if " AND " in part.licence else part.licence.split(" OR ")
    if "Apache-2.0" in choices:
        return read(ROOT / "LICENSE")
    if "MIT" not in choices:
        sys.exit(f"materials.py: {part.name} comes without the text of {part.licence}: add it in standard_notice()")
    mit = next(other.notices[0] for other in parts if other.licence == "MIT" and len(other.notices) == 1)
    holders = ", ".join(part.authors) or f"the authors of {part.name}"
    return f"Copyright (c) {holders}\n\n" + found(r"(Permission is hereby granted.*SOFTWARE\.)", mit)


def notices(parts: list[Part]) -> str:
    """Each text once, below the parts that come with it."""
    users = defaultdict(list)
    for part in (part for part in parts if not part.is_ours):
        for text in dict.fromkeys(part.notices or [standard_notice(part, parts)]):
            users[text].append(" ".join(filter(None, [part.name, part.version, f"({part.licence})", part.source])))
    sections = ["\n".join(["=" * 80, *names, "-" * 80, text]) for text, names in users.items()]
    return "\n\n".join(["Heronry contains these works of others. Each notice follows the works that it is for.", *sections])


if __name__ == "__main__":
    match sys.argv[1:]:
        case ["bom"]:
            print(json.dumps(bom(parts()), indent=1))
        case ["notices"]:
            print(notices(parts()))
        case _:
            sys.exit(__doc__)
