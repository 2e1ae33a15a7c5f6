#!/usr/bin/env bash
# package.sh [PROFILE]: makes a Debian package of the broker that was built with a Cargo profile (default: release), and prints its path.
set -euo pipefail
cd "$(dirname "$0")/.."
profile=${1:-release}
folder=$profile
[ "$profile" != dev ] || folder=debug
# A package for tests is not worth compressing well.
fast=()
[ "$profile" = release ] || fast=(--fast)
cargo_deb=$(tools/crate.sh cargo-deb 3.8.0)

tools/link-binaries.sh "$folder" heronry
mkdir -p target/package
"target/$folder/heronry" manual >target/package/heronry.1
"target/$folder/heronry" completion bash >target/package/heronry
rm -f target/package/*.deb
"$cargo_deb" deb -p heronry-node --profile "$profile" --no-build --quiet "${fast[@]}" --output target/package/ >&2
ls "$PWD"/target/package/*.deb
