#!/usr/bin/env bash
# conda.sh NAME ADVICE PACKAGE...: installs packages of conda-forge once per machine, outside the clone, and prints the directory of their programs.
# NAME has the version. ADVICE says what to do without micromamba.
set -euo pipefail
prefix=${HERONRY_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/heronry}/$1
if [ ! -f "$prefix/complete" ]; then
  command -v micromamba >/dev/null || { echo "heronry: for $1, install micromamba, or $2" >&2; exit 1; }
  echo "heronry: installing $1" >&2
  rm -rf "$prefix"
  micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "${@:3}" >&2
  touch "$prefix/complete"
fi
echo "$prefix/bin"
