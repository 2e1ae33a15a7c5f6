#!/usr/bin/env bash
# test-package.sh [DEB]: installs this Debian package, or one of the programs in target/debug, in a Debian of its own, runs it there, upgrades, removes and purges it.
set -euo pipefail
cd "$(dirname "$0")/.."
say() { echo "heronry: $*" >&2; }
[ "$(id -u)" = 0 ] || { say "testing the package needs root"; exit 1; }

work=$(mktemp -d)
root=$work/debian
pid=''
finish() {
  [ -z "$pid" ] || kill "$pid" 2>/dev/null || true
  rm -rf "$work"
}
trap finish EXIT
base=$(tools/debian-base.sh bookworm)
mkdir "$root"
tar -C "$root" -xf "$base"
mkdir -p "$root/dev"
[ -e "$root/dev/null" ] || : >"$root/dev/null"
chmod 666 "$root/dev/null"
package=${1:-$(tools/package.sh target/debug "$work" none)}
# The next version: the same files.
dpkg-deb -R "$package" "$work/next"
sed -i 's/^Version: .*/Version: 99.0.0-1/' "$work/next/DEBIAN/control"
dpkg-deb --root-owner-group -Znone -b "$work/next" "$root/next.deb" >/dev/null
cp "$package" "$root/first.deb"

within() { chroot "$root" /usr/bin/env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive "$@"; }
dpkg_() { within dpkg "$@" >"$work/dpkg.log" 2>&1 || { cat "$work/dpkg.log" >&2; say "dpkg $1 ends with an error"; exit 1; }; }

ip=127.$((RANDOM % 200 + 20)).$((RANDOM % 250)).1
flags=(--config /etc/heronry/heronry.toml --set "admin.listen=$ip:5280" --set "edge.c2s=$ip:5222" --set "edge.c2s_tls=$ip:5223"
  --set "gateway.mqtt.listen_tls=$ip:8883")
# As the service does: as its own user, in no directory that it may write to.
start() {
  : >"$work/out"
  chroot --userspec=heronry:heronry "$root" /usr/bin/heronry run "${flags[@]}" >"$work/out" 2>"$work/log" &
  pid=$!
  for _ in $(seq 300); do
    grep -q '^heronry: ready' "$work/out" && return
    kill -0 "$pid" 2>/dev/null || break
    sleep 0.1
  done
  cat "$work/log" >&2
  say "the installed broker does not start"
  exit 1
}
stop() { kill "$pid"; wait "$pid"; pid=''; }
expect() {
  if [ "$2" != "$3" ]; then say "$1: '$2', not '$3'"; exit 1; fi
  echo "ok      $1"
}

enabled() { [ ! -L "$root/etc/systemd/system/multi-user.target.wants/heronry.service" ] || echo enabled; }

dpkg_ -i /first.deb
expect 'the service starts with the machine' "$(enabled)" enabled
start
within heronry user add juliet@localhost --password wherefore "${flags[@]}"
stop
echo '# mine' >>"$root/etc/heronry/heronry.toml"
rm "$root/etc/systemd/system/multi-user.target.wants/heronry.service"
dpkg_ -i /next.deb
expect 'an upgrade does not enable a disabled service' "$(enabled)" ''
start
expect 'accounts are there after an upgrade' "$(within heronry user list "${flags[@]}")" juliet@localhost
stop
expect 'a changed configuration stays' "$(tail -n 1 "$root/etc/heronry/heronry.toml")" '# mine'
expect 'nobody else can read the data' "$(within stat -c '%U %a' /var/lib/heronry)" 'heronry 700'
expect 'the manual and the service are there' \
  "$(cd "$root" && find usr/share/man/man1/heronry.1.gz usr/lib/systemd/system lib/systemd/system -name 'heronry*' 2>/dev/null | sed 's|.*/||' | sort -u | tr '\n' ' ')" 'heronry.1.gz heronry.service '
dpkg_ -r heronry
expect 'a removed package leaves the data' "$([ -d "$root/var/lib/heronry/" ] && echo there)" there
dpkg_ -P heronry
expect 'a purged one does not' "$([ -d "$root/var/lib/heronry/" ] || echo gone)" gone
expect 'nor the configuration' "$([ -e "$root/etc/heronry/heronry.toml" ] || echo gone)" gone
# In 0.1.0 the configuration was a conffile, without MQTT.
install -D /dev/stdin "$work/former/etc/heronry/heronry.toml" <<<'# former'
install -D --mode 644 /dev/stdin "$work/former/DEBIAN/conffiles" <<</etc/heronry/heronry.toml
sed 's/^Version: .*/Version: 0.1.0-1/' "$work/next/DEBIAN/control" >"$work/former/DEBIAN/control"
dpkg-deb --root-owner-group -b "$work/former" "$root/former.deb" >/dev/null
dpkg_ -i /former.deb
dpkg_ -i /first.deb
expect 'an unedited configuration of 0.1.0 stays too' "$(<"$root/etc/heronry/heronry.toml")" '# former'
if command -v systemd-analyze >/dev/null; then
  unit=$(find "$work/next" -name heronry.service)
  sed 's|^ExecStart=.*|ExecStart=/bin/true|' "$unit" >"$work/heronry.service"
  expect "the service's unit has no mistakes" "$(systemd-analyze verify --man=no "$work/heronry.service" 2>&1 | grep -F heronry.service || true)" ''
  echo "ok      $(systemd-analyze security --offline=true "$work/heronry.service" 2>/dev/null | tail -n 1 || true)"
fi
