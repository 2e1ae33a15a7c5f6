#!/usr/bin/env bash
# Follows the README in a fresh Debian 12: `make run` in a clone of the last commit, its demo, and a login. Prints how long the broker
# took to be ready. Of this machine that Debian gets only Rust, names and certificate authorities. Needs root.
set -euo pipefail
cd "$(dirname "$0")/.."
say() { echo "heronry: $*" >&2; }
[ "$(id -u)" = 0 ] || { say "only root can make a fresh Debian"; exit 1; }

root=$(mktemp -d)
trap 'rm -rf --one-file-system "$root"' EXIT
tar -C "$root" -xf "$(tools/debian-base.sh bookworm)"
cp --recursive --dereference --parents /etc/hosts /etc/resolv.conf /usr/local/share/ca-certificates "$root"
git clone --quiet . "$root/heronry"
mkdir "$root/rust"

# Ports are the machine's own, so the broker gets an address that nobody else has.
ip=127.$((RANDOM % 200 + 20)).$((RANDOM % 250)).1
cat >"$root/first-run" <<'SCRIPT'
set -euo pipefail
apt-get update -qq
apt-get install -y -qq make >/dev/null
cd /heronry
export HERONRY_ADMIN__LISTEN=$1:5280 HERONRY_EDGE__C2S=$1:5222 HERONRY_EDGE__C2S_TLS=$1:5223 HERONRY_GATEWAY__MQTT__LISTEN=$1:1883
SECONDS=0
exec 3< <(make run)
until [[ ${line:-} = 'heronry: ready'* ]]; do read -r line <&3; done
echo "ok      make run is ready after $((SECONDS / 60)) min $((SECONDS % 60)) s"
read -r line <&3
grep 'not for measuring' <<<"$line"
target/quick/heronry-loadtest demo --for 30s &
until target/quick/heronry pubsub items plant/north/pump-1/state --retained --raw 2>/dev/null | grep rpm; do kill -0 $!; sleep 1; done
wait $!
target/quick/heronry status
target/quick/heronry user add juliet@localhost --password wherefore
target/quick/heronry self-test
SCRIPT
# The mounts and the broker end with these namespaces.
# shellcheck disable=SC2016
unshare --mount --pid --kill-child sh -ec '
  mount --rbind /dev "$1/dev"
  mount -t proc proc "$1/proc"
  mount --bind --read-only "$2" "$1/rust"
  exec chroot "$1" env -i HOME=/root PATH=/rust/bin:/usr/sbin:/usr/bin bash /first-run "$3"' - "$root" "$(rustc --print sysroot)" "$ip"
