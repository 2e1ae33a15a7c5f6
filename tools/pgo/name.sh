#!/usr/bin/env bash
# Prints what an execution profile is valid for: the compiler's version and target.
set -euo pipefail
compiler=$(rustc -vV)
echo "$(sed -n 's/^release: //p' <<<"$compiler")-$(sed -n 's/^host: //p' <<<"$compiler")"
