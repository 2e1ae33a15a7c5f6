#!/usr/bin/env bash
# package.sh BIN OUT [COMPRESSION]: makes a Debian package of the programs in BIN, in place of those in the directory OUT, and prints its path.
# A package for tests is not worth compressing: `none`.
set -euo pipefail
bin=$(realpath "$1") out=$(realpath -m "$2") compression=${3:-xz}
cd "$(dirname "$0")/.."
command -v dpkg-shlibdeps >/dev/null || tools/install-servers.sh dpkg-dev

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/debian/heronry
umask 022
put() { install -D --mode 644 /dev/stdin "$root/$1"; }
tools/dist/tree.sh "$bin" "$root/usr"
install -D -t "$root/DEBIAN" packaging/debian/{postinst,prerm,postrm}
install -d "$root/etc/heronry"
put usr/share/heronry/heronry.toml <packaging/debian/heronry.toml
put usr/lib/systemd/system/heronry.service <packaging/debian/heronry.service
ln -s docs/reference/command-line.md "$root/usr/share/doc/heronry"
put usr/share/doc/heronry/copyright <packaging/debian/copyright

cp packaging/debian/control "$work/debian"
version=$("$bin/heronry" --version)
printf 'heronry (%s-1) unstable; urgency=medium\n\n  * A build from source.\n\n -- %s  %s\n' \
  "${version#* }" "$(sed -n 's/^Maintainer: //p' packaging/debian/control)" "$(date -R)" >"$work/debian/changelog"
(cd "$work" && dpkg-shlibdeps "$root"/usr/bin/* && dpkg-gencontrol -P"$root") >&2

mkdir -p "$out"
rm -f "$out"/heronry_*.deb
dpkg-deb --root-owner-group -Z"$compression" --build "$root" "$out" >&2
ls "$out"/heronry_*.deb
