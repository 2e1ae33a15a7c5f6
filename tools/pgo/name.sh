#!/usr/bin/env bash
# Prints what an execution profile is valid for: the compiler's version and target, and a checksum of Cargo.lock.
# A profile names functions by their symbols, and these depend on all three.
set -euo pipefail
cd "$(dirname "$0")/../.."
compiler=$(rustc -vV)
echo "$(sed -n 's/^release: //p' <<<"$compiler")-$(sed -n 's/^host: //p' <<<"$compiler")-$(sha256sum Cargo.lock | cut -c 1-8)"
