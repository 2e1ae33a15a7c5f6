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
cache=${HERONRY_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/heronry}
version=3.8.0
tool=$cache/cargo-deb-$version
if [ ! -x "$tool/bin/cargo-deb" ]; then
  echo "heronry: installing cargo-deb; it is compiled once per machine, for some minutes" >&2
  CARGO_PROFILE_DEV_DEBUG=false CARGO_TARGET_DIR=$tool/target cargo install --debug --locked --quiet --version "$version" --root "$tool" cargo-deb >&2
  rm -rf "$tool/target"
fi

tools/link-binaries.sh "$folder" heronry
mkdir -p target/package
"target/$folder/heronry" manual >target/package/heronry.1
"target/$folder/heronry" completion bash >target/package/heronry
rm -f target/package/*.deb
"$tool/bin/cargo-deb" deb -p heronry-node --profile "$profile" --no-build --quiet "${fast[@]}" --output target/package/ >&2
ls "$PWD"/target/package/*.deb
