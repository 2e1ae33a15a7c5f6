#!/usr/bin/env bash
# package.sh [PROFILE]: makes a Debian package of the broker that was built with a Cargo profile (default: release), and prints its path.
set -euo pipefail
cd "$(dirname "$0")/.."
profile=${1:-release}
folder=$profile
[ "$profile" != dev ] || folder=debug
# A package for tests is not worth compressing.
compression=xz
[ "$profile" = release ] || compression=none
command -v dpkg-shlibdeps >/dev/null || tools/install-servers.sh dpkg-dev
tools/link-binaries.sh "$folder" heronry
program=target/$folder/heronry

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/debian/heronry
umask 022
put() { install -D --mode 644 /dev/stdin "$root/$1"; }
install -D --strip "$program" "$root/usr/bin/heronry"
install -D -t "$root/DEBIAN" packaging/debian/{postinst,prerm,postrm}
put etc/heronry/heronry.toml <packaging/debian/heronry.toml
put usr/lib/systemd/system/heronry.service <packaging/debian/heronry.service
put usr/share/doc/heronry/command-line.md <docs/reference/command-line.md
put usr/share/doc/heronry/copyright <packaging/debian/copyright
put DEBIAN/conffiles <<</etc/heronry/heronry.toml
"$program" manual | gzip --best --no-name | put usr/share/man/man1/heronry.1.gz
"$program" completion bash | put usr/share/bash-completion/completions/heronry

cp packaging/debian/control "$work/debian"
version=$("$program" --version)
printf 'heronry (%s-1) unstable; urgency=medium\n\n  * A build from source.\n\n -- %s  %s\n' \
  "${version#* }" "$(sed -n 's/^Maintainer: //p' packaging/debian/control)" "$(date -R)" >"$work/debian/changelog"
(cd "$work" && dpkg-shlibdeps "$root/usr/bin/heronry" && dpkg-gencontrol -P"$root") >&2

mkdir -p target/package
rm -f target/package/*.deb
dpkg-deb --root-owner-group -Z"$compression" --build "$root" target/package >&2
ls "$PWD"/target/package/*.deb
