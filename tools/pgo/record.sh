#!/usr/bin/env bash
# Records the execution profile in this folder (`make pgo`): builds a broker that counts its branches, and puts load on it.
set -euo pipefail
cd "$(dirname "$0")/../.."
say() { echo "heronry: $*" >&2; }

# It must be of the compiler's own LLVM.
profdata=${LLVM_PROFDATA:-$(rustc --print target-libdir)/../bin/llvm-profdata}
[ -x "$profdata" ] || rustup component add llvm-tools || { say "llvm-profdata of this Rust is needed: rustup calls it llvm-tools, and LLVM_PROFDATA names another"; exit 1; }

ROCKSDB_LIB_DIR=$(tools/rocksdb.sh)
built=$(realpath -m "${CARGO_TARGET_DIR:-target}")/pgo
export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1 LLVM_PROFILE_FILE=/dev/null
RUSTFLAGS=-Cprofile-generate RUSTC_WRAPPER=$PWD/tools/pgo/rustc.sh \
  cargo build --release --locked --target-dir "$built" -p heronry-node -p heronry-loadtest

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
loadtest/compare/train.py --bin "$built/release" --out "$work"
# Sparse: a function that has not run is left out, so it does not count as cold.
"$profdata" merge --sparse --output "$work/profile" "$work"/*.profraw
gzip --best --no-name "$work/profile"

name=$(tools/pgo/name.sh)
# Those of other targets stay.
rm -f tools/pgo/*-"${name#*-}".profdata.gz
mv "$work/profile.gz" "tools/pgo/$name.profdata.gz"
say "'make build' optimizes by tools/pgo/$name.profdata.gz"
