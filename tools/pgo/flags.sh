#!/usr/bin/env bash
# Prints the flags with which rustc optimizes by the execution profile in this folder (docs/decisions/0030-stanza-path.md).
# Prints none with PGO=no, or when the profile is of another compiler; standard error says so.
set -euo pipefail
cd "$(dirname "$0")/../.."
say() { echo "heronry: $*" >&2; }

case ${PGO:-yes} in
  yes) ;;
  no) exit 0 ;;
  *) say "PGO is 'yes' or 'no', not '$PGO'"; exit 2 ;;
esac

compiler=$(tools/pgo/name.sh)
packed=tools/pgo/$compiler.profdata.gz
if [ ! -f "$packed" ]; then
  say "no execution profile is of Rust $compiler, so the broker will use more CPU than docs/benchmarks.md says; 'make pgo' records one"
  exit 0
fi

# Cargo compiles everything again when this file is written, so it is written once.
profile=$(realpath -m "${CARGO_TARGET_DIR:-target}")/pgo/$(sha256sum "$packed" | cut -c 1-12).profdata
if [[ $profile = *[[:space:]]* ]]; then
  say "RUSTFLAGS cannot name a file in '$(dirname "$profile")', so the execution profile is not used; set CARGO_TARGET_DIR to a path without spaces"
  exit 0
fi
if [ ! -f "$profile" ]; then
  mkdir -p "$(dirname "$profile")"
  gzip --decompress --stdout "$packed" >"$profile.$$"
  mv "$profile.$$" "$profile"
fi
# A function that has changed since the recording is compiled without its counts.
echo "-Cprofile-use=$profile -Cllvm-args=-no-pgo-warn-mismatch"
