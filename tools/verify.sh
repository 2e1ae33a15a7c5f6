#!/usr/bin/env bash
# verify.sh PART…: `make verify`. Makes these targets with the release build, and ends with a table. A part that has
# passed is not run again until a file of the clone changes; delete target/verify to run it all the same.
set -euo pipefail
cd "$(dirname "$0")/.."
sources=$({ git rev-parse 'HEAD^{tree}'; git diff --binary HEAD; git ls-files -z --others --exclude-standard | xargs -0r sha256sum; } | sha256sum)
record=target/verify/${sources:0:12}.txt
parts=("$@")
for part; do
  grep -qE "^([a-z-]+ )*$part( [a-z-]+)*:" Makefile || { echo "heronry: '$part' is no target of the Makefile" >&2; exit 2; }
done

report() {
  tools/phases.sh table "$record" build "${parts[@]}" && exit
  echo "heronry: 'make verify' goes on with the parts that have not passed" >&2
  exit 1
}
trap report EXIT

# Always: target/release may have been built from other sources meanwhile.
[ ! -f "$record" ] || sed -i '/^build /d' "$record"
tools/phases.sh run "$record" build
BIN=target/release tools/phases.sh run "$record" "${parts[@]}"
