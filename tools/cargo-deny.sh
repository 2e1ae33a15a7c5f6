#!/usr/bin/env bash
# Prints the path of cargo-deny, which is installed once per machine: from conda-forge where there is micromamba, else compiled.
set -euo pipefail
cd "$(dirname "$0")"
version=0.19.0
command -v micromamba >/dev/null || exec ./crate.sh cargo-deny "$version"
programs=$(./conda.sh "cargo-deny-conda-$version" 'let Cargo compile it' "cargo-deny=$version")
echo "$programs/cargo-deny"
