#!/usr/bin/env bash
# debian-base.sh RELEASE: makes an archive of Debian's smallest system once per machine, for tests that need another Debian, and prints its path.
# Needs root and debootstrap.
set -euo pipefail
release=$1
say() { echo "heronry: $*" >&2; }
[ "$(id -u)" = 0 ] || { say "making a Debian system for the image and the package needs root"; exit 1; }
cache=${HERONRY_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/heronry}
base=$cache/debian-$release-$(uname -m).tar
if [ ! -f "$base" ]; then
  mkdir -p "$cache"
  exec 9>"$base.lock"
  flock 9
fi
if [ ! -f "$base" ]; then
  if ! command -v debootstrap >/dev/null; then
    say "installing debootstrap"
    export DEBIAN_FRONTEND=noninteractive
    install=(apt-get install -y -qq --no-install-recommends debootstrap)
    "${install[@]}" >&2 || { apt-get update -qq && "${install[@]}" >&2; }
  fi
  say "fetching Debian $release for tests; this happens once per machine and takes some minutes"
  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  debootstrap --variant=minbase "$release" "$work/debian" >"$work/log" 2>&1 || { tail -n 5 "$work/log" >&2; say "Debian $release cannot be fetched"; exit 1; }
  tar -C "$work/debian" --exclude='./dev/*' --exclude='./var/cache/apt/archives/*.deb' --exclude='./var/lib/apt/lists/*' -cf "$base.new" .
  mv "$base.new" "$base"
fi
echo "$base"
