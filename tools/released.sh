#!/usr/bin/env bash
# Builds the broker of the last release, whose commit is in released.txt, once per machine outside the clone, and prints its path.
set -euo pipefail
cd "$(dirname "$0")/.."
commit=$(<tools/released.txt)
cache=${HERONRY_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/heronry}
program=$cache/released-$commit/heronry
if [ ! -x "$program" ]; then
  echo "heronry: building the release $commit; this happens once per machine and takes some minutes" >&2
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  git archive "$commit" | tar -xC "$work"
  (
    cd "$work"
    rocksdb=$(tools/rocksdb.sh)
    ROCKSDB_LIB_DIR=$rocksdb ROCKSDB_STATIC=1 RUSTFLAGS='' CARGO_TARGET_DIR=target cargo build --locked --profile quick -p heronry-node >&2
  )
  install -D "$work/target/quick/heronry" "$program"
fi
echo "$program"
