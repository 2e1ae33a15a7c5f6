#!/usr/bin/env bash
# Prints the path of MinIO, the S3 server of the upload tests. Without one in PATH it is installed from conda-forge, outside the clone.
set -euo pipefail
command -v minio && exit
version=2025.01.20.14.49.07
cache=${HERONRY_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/heronry}
prefix=$cache/minio-$version
mkdir -p "$cache"
exec 9>"$prefix.lock"
flock 9
if [ ! -f "$prefix/complete" ]; then
  command -v micromamba >/dev/null || { echo "heronry: the upload tests need minio, or micromamba to install it" >&2; exit 1; }
  echo "heronry: installing MinIO for the upload tests" >&2
  rm -rf "$prefix"
  micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "minio-server=$version" >&2
  touch "$prefix/complete"
fi
echo "$prefix/bin/minio"
