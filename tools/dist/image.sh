#!/usr/bin/env bash
# image.sh BIN NOTICES [REVISION [REPOSITORY]]: writes the image `REPOSITORY:VERSION` of the programs in BIN to standard output, for `docker load`.
#
# It builds the Dockerfile without the stages that compile, on a Debian that is made here: it needs root, but no engine and no registry.
set -euo pipefail
bin=$(realpath "$1") notices=$(realpath "$2") revision=${3:-} repository=${4:-heronry}
cd "$(dirname "$0")/../.."
command -v buildah >/dev/null || tools/install-servers.sh buildah
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
umask 022
store=(--root "$work/store" --runroot "$work/run" --storage-driver vfs)
build() { buildah "${store[@]}" bud --quiet --isolation chroot --pull-never --format docker "$@" >/dev/null; }

# Debian's smallest system, under the name that the Dockerfile knows.
release=$(sed -n 's/^ARG DEBIAN=//p' Dockerfile)
base=$(tools/debian-base.sh "$release")
mkdir "$work/base"
ln "$base" "$work/base/base.tar" 2>/dev/null || cp "$base" "$work/base/base.tar"
printf 'FROM scratch\nADD base.tar /\n' >"$work/base/Dockerfile"
build --tag "docker.io/library/debian:$release-slim" "$work/base"

# What the compiling stages would leave.
built=$work/image/built
mkdir -p "$built/etc/ssl/certs" "$built/heronry"
for program in heronry heronry-loadtest; do strip --strip-debug -o "$built/$program.stripped" "$bin/$program"; done
install --mode 644 "$notices" "$built/THIRD-PARTY-NOTICES.txt"
install --mode 644 LICENSE "$built/heronry"
# Not this machine's bundle, which may have private authorities.
awk 1 /usr/share/ca-certificates/mozilla/*.crt >"$built/etc/ssl/certs/ca-certificates.crt"
{
  printf '%s\n' "ARG DEBIAN=$release" 'FROM scratch AS build' 'COPY built /'
  sed -n '/^FROM debian/,$p' Dockerfile
} >"$work/image/Dockerfile"
version=$("$bin/heronry" --version | cut -d ' ' -f 2)
build --build-arg "VERSION=$version" --build-arg "REVISION=$revision" --tag "docker-archive:$work/image.tar:$repository:$version" "$work/image"
cat "$work/image.tar"
