#!/usr/bin/env bash
# Tests which profile flags.sh chooses, in a copy of the scripts, that rustc reads the one in this folder, and that
# symbols stay.
set -euo pipefail
cd "$(dirname "$0")/../.."
unset CARGO_TARGET_DIR PGO
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/tools/pgo"
cp tools/pgo/{flags,name,rustc}.sh "$work/tools/pgo"
profiles=(tools/pgo/*.profdata.gz)
cp "${profiles[0]}" "$work/tools/pgo/$(tools/pgo/name.sh).profdata.gz"
cd "$work"

# expect WHAT FLAGS MESSAGE: both are patterns.
expect() {
  flags=$(tools/pgo/flags.sh 2>said) || flags="exit $?"
  # shellcheck disable=SC2053
  [[ $flags = $2 && $(<said) = $3 ]] || { echo "heronry: $1: '$flags' and '$(<said)'" >&2; exit 1; }
  echo "ok      $1"
}

expect 'a profile that fits is used' '-Cprofile-use=/*' ''
read -ra words <<<"$flags"
echo 'fn main() {}' | rustc -O "${words[@]}" -o program - 2>said
[ ! -s said ] || { cat said >&2; exit 1; }
unpacked=${words[0]#*=}
touch --date=@0 "$unpacked"
expect 'and again by the next build' "$flags" ''
[ "$(stat --format=%Y "$unpacked")" = 0 ] || { echo 'heronry: the profile was written again' >&2; exit 1; }
PGO=no expect 'PGO=no uses none' '' ''
PGO=0 expect 'another value is an error' 'exit 2' "*'yes' or 'no'*"
CARGO_TARGET_DIR='a b' expect 'a space in the path is no error' '' '*without spaces'
mv tools/pgo/*.profdata.gz tools/pgo/1.0.0-other.profdata.gz
expect 'one of another compiler is not used' '' '*make pgo*'

# symbol VERSION HASH: that of a function, when Cargo gives its crate this hash.
symbol() {
  echo 'pub fn f() {}' | CARGO_PKG_NAME=c CARGO_PKG_VERSION=$1 tools/pgo/rustc.sh rustc - --crate-type lib -C "metadata=$2" \
    -Cprofile-generate --emit llvm-ir -o - | grep '^define'
}
[[ $(symbol 0.3.1 a) = "$(symbol 0.3.2 b)" && $(symbol 0.3.1 a) != "$(symbol 0.4.1 a)" ]] ||
  { echo 'heronry: symbols do not follow the major version alone' >&2; exit 1; }
echo 'ok      symbols outlive a change of dependencies'
