#!/usr/bin/env bash
# crate.sh NAME VERSION: compiles a program from crates.io once per machine, outside the clone, and prints its path. It is not optimized, which takes longer than it saves.
set -euo pipefail
cache=${HERONRY_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/heronry}
tool=$cache/$1-$2
if [ ! -x "$tool/bin/$1" ]; then
  echo "heronry: installing $1; it is compiled once per machine, for some minutes" >&2
  CARGO_PROFILE_DEV_DEBUG=false CARGO_TARGET_DIR=$tool/target cargo install --debug --locked --quiet --version "$2" --root "$tool" \
    --config 'profile.dev.package."*".opt-level=0' "$1" >&2
  rm -rf "$tool/target"
fi
echo "$tool/bin/$1"
