#!/usr/bin/env bash
# test-install.sh: installs the broker with `cargo install`, from this checkout and from its last commit as a Git repository, each into a folder
# outside of it, and tries the program.
set -euo pipefail
cd "$(dirname "$0")/.."
checkout=$PWD
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# Profile, flags and directory of `make run`, so that Cargo may reuse what it has built. It compiles the broker again.
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_TARGET_DIR RUSTFLAGS=${RUSTFLAGS:-}

try() {
  cd "$(mktemp -d -p "$work")"
  cargo install --quiet --locked --profile quick --root . "$@"
  bin/heronry config show >heronry.toml
  bin/heronry config check heronry.toml
  echo "ok      cargo install $1: $(bin/heronry --version)"
}

try --path "$checkout/node"
# Only with the crates of the registry: Cargo would take what it has compiled of the checkout for the repository's.
mkdir "$work/target"
cp -a "$CARGO_TARGET_DIR/quick" "$work/target"
rm -r "$work"/target/quick/.fingerprint/heronry-*
for vendored in "$checkout"/vendor/*; do rm -r "$work/target/quick/.fingerprint/${vendored##*/}"-*; done
CARGO_TARGET_DIR=$work/target try --git "file://$checkout" heronry-node
