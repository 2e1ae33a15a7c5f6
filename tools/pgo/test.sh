#!/usr/bin/env bash
# Tests which profile flags.sh chooses, in a copy of the scripts, and that rustc reads the one in this folder.
set -euo pipefail
cd "$(dirname "$0")/../.."
unset CARGO_TARGET_DIR PGO
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
mkdir -p "$work/tools/pgo"
cp tools/pgo/{flags,name}.sh "$work/tools/pgo"
cp Cargo.lock "$work"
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
echo '# changed' >>Cargo.lock
expect 'one of other dependencies is used, with a hint' "$flags" '*Cargo.lock has changed*'
[ "$(stat --format=%Y "$unpacked")" = 0 ] || { echo 'heronry: the profile was written again' >&2; exit 1; }
PGO=no expect 'PGO=no uses none' '' ''
PGO=0 expect 'another value is an error' 'exit 2' "*'yes' or 'no'*"
CARGO_TARGET_DIR='a b' expect 'a space in the path is no error' '' '*without spaces'
mv tools/pgo/*.profdata.gz tools/pgo/1.0.0-other-12345678.profdata.gz
expect 'one of another compiler is not used' '' '*make pgo*'
