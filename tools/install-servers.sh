#!/usr/bin/env bash
# install-servers.sh PACKAGE...: installs those of these Debian packages that are missing, for tests. Their services are neither started nor enabled.
set -euo pipefail

say() { echo "heronry: $*" >&2; }
command -v apt-get >/dev/null || { say "tests need $*: install them, this is not a Debian system"; exit 1; }
missing=()
for package in "$@"; do
  dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q 'ok installed' || missing+=("$package")
done
[ ${#missing[@]} -gt 0 ] || exit 0
if [ "$(id -u)" = 0 ]; then as_root=()
elif command -v sudo >/dev/null; then as_root=(sudo)
else say "tests need packages, and installing them needs root: apt-get install ${missing[*]}"; exit 1
fi

say "installing ${missing[*]}"
# The packages would start services on every address, now and at every boot.
policy=/usr/sbin/policy-rc.d
if [ ! -e "$policy" ]; then
  printf '#!/bin/sh\nexit 101\n' | "${as_root[@]}" tee "$policy" >/dev/null
  "${as_root[@]}" chmod +x "$policy"
  trap '"${as_root[@]}" rm -f "$policy"' EXIT
fi
install() { "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >&2; }
install || { "${as_root[@]}" apt-get update -qq && install; } || { say "${missing[*]} could not be installed"; exit 1; }
if command -v systemctl >/dev/null; then
  # Also in an image that boots later. Disabling a service disables the socket that would start it.
  now=()
  [ ! -d /run/systemd/system ] || now=(--now)
  for package in "${missing[@]}"; do "${as_root[@]}" systemctl disable --quiet "${now[@]}" "$package" 2>/dev/null || true; done
fi
