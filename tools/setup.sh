#!/usr/bin/env bash
# setup.sh [lints|tests]: installs what building needs, or linting or testing, too, and this machine does not have: Debian packages, and Rust when there is no cargo.
# Says what it installs; says nothing when everything is there.
set -euo pipefail
cd "$(dirname "$0")/.."

say() { echo "heronry: $*" >&2; }
as_root() {
  if [ "$(id -u)" = 0 ]; then "$@"
  elif command -v sudo >/dev/null; then sudo "$@"
  else say "this needs root: $*"; exit 1
  fi
}

# clang and libclang compile and bind RocksDB.
needed=(g++ make curl ca-certificates clang libclang-dev)
# A gateway that connects as a component.
[ "${1:-}" != tests ] || needed+=(biboumi)
# For the interoperability tests, and for those that cut wires and freeze disks.
[ "${1:-}" != tests ] || needed+=(chromium iproute2 nftables e2fsprogs)
# For the linters, which tests run too. Node.js from elsewhere comes with npm, and Debian's packages would remove it.
[ -z "${1:-}" ] || needed+=(git python3-venv shellcheck)
[ -z "${1:-}" ] || command -v npm >/dev/null || needed+=(nodejs npm)
# For the image and the Debian package.
[ "${1:-}" != tests ] || needed+=(buildah debootstrap dpkg-dev)
# Signals for processes, and the clock of the day on which released data was made.
[ "${1:-}" != tests ] || needed+=(procps libfaketime)
# Clients of the gateways, and the counter of instructions.
[ "${1:-}" != tests ] || needed+=(mosquitto-clients libcoap3-bin libxml2-utils valgrind)
# Reads the log with the filter of the manual.
[ "${1:-}" != tests ] || needed+=(fail2ban)
# TLS libraries of small devices.
[ "${1:-}" != tests ] || needed+=(libbearssl-dev libmbedtls-dev)
# A chat client in a terminal, for rooms.
[ "${1:-}" != tests ] || needed+=(profanity tmux)
if command -v dpkg-query >/dev/null; then
  missing=()
  for package in "${needed[@]}"; do
    dpkg-query -W -f '${Status}' "$package" 2>/dev/null | grep -q 'ok installed' || missing+=("$package")
  done
  if [ ${#missing[@]} -gt 0 ]; then
    say "installing ${missing[*]}"
    as_root apt-get update -qq
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >&2
    # Tests start their own.
    if [[ " ${missing[*]} " = *" biboumi "* && -d /run/systemd/system ]]; then as_root systemctl disable --quiet --now biboumi; fi
    if [[ " ${missing[*]} " = *" fail2ban "* && -d /run/systemd/system ]]; then as_root systemctl disable --quiet --now fail2ban; fi
  fi
  # Other servers and a signed DNS, for the tests of federation, bridges, sinks and metrics.
  [ "${1:-}" != tests ] || tools/install-servers.sh prosody lua-unbound ejabberd unbound ldnsutils openssl mosquitto prometheus influxdb
  # Another multicast DNS, for the tests of serverless messaging.
  [ "${1:-}" != tests ] || tools/install-servers.sh avahi-daemon avahi-utils
else
  for program in g++ make curl clang; do
    command -v "$program" >/dev/null || { say "not a Debian system: install what gives '$program', and libclang"; exit 1; }
  done
fi

wanted=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
if ! command -v cargo >/dev/null && [ ! -x "$HOME/.cargo/bin/cargo" ]; then
  say "installing Rust with rustup, for this user"
  curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh -s -- -y --profile minimal -c rustfmt -c clippy >&2 ||
    { say "Rust could not be installed: install it by hand (rustup.rs says how) and run this again"; exit 1; }
fi
# The Makefile calls cargo by name, also in the very run that installed it.
cargo=$(command -v cargo || echo "$HOME/.cargo/bin/cargo")
found=$("$cargo" --version | awk '{print $2}')
if [ "$(printf '%s\n' "$wanted" "$found" | sort -V | head -n 1)" != "$wanted" ]; then
  say "Rust $wanted or newer is needed, $cargo is $found: run 'rustup update stable'"
  exit 1
fi
if [ -n "${1:-}" ] && ! { "$cargo" fmt --version && "$cargo" clippy --version; } >/dev/null 2>&1; then
  say "installing rustfmt and clippy"
  PATH=$PATH:$HOME/.cargo/bin rustup component add rustfmt clippy >&2
fi
