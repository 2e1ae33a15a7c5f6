"""check_materials.py BOM NOTICES PROGRAM...: holds a bill of materials against its standard, the notices and the programs."""

import json
import re
import sys
from pathlib import Path

from cyclonedx.schema import SchemaVersion
from cyclonedx.spdx import is_expression
from cyclonedx.validation.json import JsonStrictValidator

bom_file, notices_file, *programs = map(Path, sys.argv[1:])
error = JsonStrictValidator(SchemaVersion.V1_6).validate_str(bom_file.read_text())
assert error is None, error
components, notices = json.loads(bom_file.read_text())["components"], notices_file.read_text()
for it in components:
    assert is_expression(it["licenses"][0]["expression"]), it
    assert it["name"].startswith("heronry") or f"\n{it['name']} {it.get('version', '')}" in notices, it
print(f"ok      the bill of materials is valid CycloneDX, with {len(components)} parts; those of others have notices")

# A crate that can panic leaves the path of its source in a program.
paths = re.compile(rb"/registry/src/[\w.-]+/([\w.+-]+)/")
linked = {name.decode() for program in programs for name in paths.findall(program.read_bytes())}
missing = linked - {f"{it['name']}-{it.get('version')}" for it in components}
assert linked and not missing, f"the bill lacks {missing}; a build for tests has more crates than `make build`"
urls = {it["purl"].partition("@")[0] for it in components}
assert "pkg:github/facebook/rocksdb" in urls
assert not urls & {"pkg:cargo/bindgen", "pkg:cargo/serde_derive", "pkg:cargo/expect-test"}
print(f"ok      it has RocksDB and the {len(linked)} crates that the programs name, and no tools of the build")
