# shellcheck shell=bash
# A fresh Debian with the package, in which the tests of this folder run. To be sourced at the top of the clone, by root.
[ "$(id -u)" = 0 ] || { echo "heronry: only root can make a fresh Debian" >&2; exit 1; }

# enter ROOT SCRIPT [FLAG OF UNSHARE]: runs a line of bash there. Its mounts and processes end with it.
enter() {
  # shellcheck disable=SC2016
  unshare --mount --pid --kill-child "${@:3}" sh -ec '
    mount --rbind /dev "$1/dev"
    mount -t proc proc "$1/proc"
    exec chroot "$1" env -i HOME=/root PATH=/usr/sbin:/usr/bin DEBIAN_FRONTEND=noninteractive bash -ec "$2"' - "$1" "$2"
}

# make_root ROOT DEB [PACKAGE...]: installs DEB as a user does, then what tests need. ROOT/install.log has what apt has printed.
make_root() {
  mkdir "$1"
  tar -C "$1" -xf "$(tools/debian-base.sh bookworm)"
  cp --dereference --parents /etc/hosts /etc/resolv.conf "$1"
  cp "$2" "$1/heronry.deb"
  cp --recursive tools/installed "$1/tests"
  printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$1/usr/sbin/policy-rc.d"
  echo force-unsafe-io >"$1/etc/dpkg/dpkg.cfg.d/tests"
  enter "$1" "apt-get update && apt-get install -y -o Dpkg::Use-Pty=0 /heronry.deb &&
    apt-get install -y --no-install-recommends iproute2 go-sendxmpp ${*:3}" >"$1/install.log" 2>&1 ||
    { tail -n 20 "$1/install.log" >&2; return 1; }
}

# run_test ROOT NAME: runs NAME.sh of this folder, in a network that has no way out.
run_test() { enter "$1" "ip link set lo up; bash /tests/$2.sh" --net; }
