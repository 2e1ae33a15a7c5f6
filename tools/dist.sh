#!/usr/bin/env bash
# dist.sh BIN: `make dist`. Leaves the files of a release in target/dist, of the programs in BIN, which must be built from this checkout.
# With REGISTRY=HOST/OWNER, the image is named for that registry, and the chart pulls it from there.
set -euo pipefail
bin=$(realpath -m "$1")
cd "$(dirname "$0")/.."
say() { echo "heronry: $*" >&2; }

version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
for program in heronry heronry-loadtest; do
  [ -x "$bin/$program" ] || { say "there is no $program in $bin: run 'make build'"; exit 1; }
  found=$("$bin/$program" --version)
  [ "$found" = "$program $version" ] ||
    { say "$bin has $found, but the manual, the chart and the bill of materials would be of $version: run 'make build'"; exit 1; }
done
as_root=()
if [ "$(id -u)" != 0 ]; then
  as_root=(sudo)
  sudo true || { say "only root can make the image; 'make package' needs no root"; exit 1; }
fi
helm=$(command -v helm) || { tools/install-servers.sh python3-venv && helm=$(tools/chart/setup.sh)/bin/helm; }

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
umask 022
out=$work/dist name=heronry-$version-linux-$(uname -m) repository=${REGISTRY:+${REGISTRY,,}/}heronry
mkdir -p "$out" target

say "making the archive"
tools/dist/tree.sh "$bin" "$work/$name"
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -czf "$out/$name.tar.gz" "$name"
cp "$work/$name/share/doc/heronry/THIRD-PARTY-NOTICES.txt" "$out"
tools/dist/materials.py bom >"$out/$name.cdx.json"
say "making the Debian package"
tools/package.sh "$bin" "$out" >/dev/null
say "making the image"
revision=$(git describe --always --dirty --abbrev=40 --exclude '*' 2>/dev/null || true)
# Debian 12's buildah and skopeo fail to load it after gzip.
"${as_root[@]}" tools/dist/image.sh "$bin" "$out/THIRD-PARTY-NOTICES.txt" "$revision" "$repository" >"$out/heronry-$version-image-$(uname -m).tar"
cp -r helm/heronry "$work/chart"
sed -i "s|^  repository: heronry$|  repository: $repository|" "$work/chart/values.yaml"
"$helm" package "$work/chart" --destination "$out" >/dev/null
(cd "$out" && sha256sum -- *) >"$work/SHA256SUMS"
mv "$work/SHA256SUMS" "$out"

rm -rf target/dist
mv "$out" target/dist
du -h target/dist/*
