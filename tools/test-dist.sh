#!/usr/bin/env bash
# Tests the files that `make dist` has left in target/dist, as their users meet them. Needs root.
set -euo pipefail
cd "$(dirname "$0")/.."
. tools/installed/root.sh
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
expect() {
  [ "$2" = "$3" ] || { echo "heronry: $1: '$2', not '$3'" >&2; exit 1; }
  echo "ok      $1"
}
dist=$PWD/target/dist version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
archive=$dist/heronry-$version-linux-$(uname -m) image=$dist/heronry-$version-image-$(uname -m).tar
package=$dist/heronry_$version-1_$(dpkg --print-architecture).deb

expect 'each file has its checksum' "$(cd "$dist" && LC_ALL=C sha256sum --check SHA256SUMS | sort)" \
  "$(find "$dist" -type f ! -name SHA256SUMS -printf '%f: OK\n' | sort)"
mkdir "$work/local"
tar -C "$work/local" --strip-components 1 -xf "$archive.tar.gz"
for program in heronry heronry-loadtest; do
  expect "the archive's $program runs" "$("$work/local/bin/$program" --version)" "$program $version"
  expect 'it is stripped' "$(readelf --sections --wide "$work/local/bin/$program" | grep -cE '\.(symtab|debug_info)')" 0
done
"$(tools/venv.sh tools/dist/requirements.txt)" tools/dist/check_materials.py "$archive.cdx.json" "$dist/THIRD-PARTY-NOTICES.txt" "$work"/local/bin/*

helm=$(tools/chart/setup.sh)/bin/helm
"$helm" lint --quiet --strict "$dist/heronry-$version.tgz"
expect 'the chart asks for the image by the name that it is loaded with' \
  "$("$helm" template "$dist/heronry-$version.tgz" | grep -oP '^ *image: "?\K[^"]+' | sort -u)" \
  "$(tar -xOf "$image" manifest.json | grep -oP '"RepoTags":\["(docker.io/library/)?\K[^"]+')"
tools/test-image.sh "$image"
tools/test-publish.sh

tools/test-package.sh "$package"
make_root "$work/debian" "$package"
run_test "$work/debian" package
