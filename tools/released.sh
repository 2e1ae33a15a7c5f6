#!/usr/bin/env bash
# released.sh [quick|release]: builds the programs of the last release, whose commit is in released.txt, once per machine outside
# the clone, and prints the path of its broker. Comparisons of speed need `release`, which is what `make build` shipped.
set -euo pipefail
cd "$(dirname "$0")/.."
commit=$(<tools/released.txt) profile=${1:-quick}
case $profile in
  quick) target=build-quick ;;
  release) target=build ;;
  *) echo "heronry: the profile is 'quick' or 'release', not '$profile'" >&2; exit 2 ;;
esac
programs=${HERONRY_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/heronry}/released-$commit/$profile
if [ ! -x "$programs/heronry" ]; then
  echo "heronry: building the release $commit; this happens once per machine and takes some minutes" >&2
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  git archive "$commit" | tar -xC "$work"
  CARGO_TARGET_DIR=$work/target make -C "$work" "$target" >&2
  install -D -t "$programs" "$work/target/$profile"/{heronry-loadtest,heronry}
fi
echo "$programs/heronry"
