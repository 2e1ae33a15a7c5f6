#!/usr/bin/env bash
# Prints the directory of Kubernetes' control plane and etcd: $KUBERNETES_BIN, or one outside the clone that is installed from conda-forge.
set -euo pipefail
[ -z "${KUBERNETES_BIN:-}" ] || exec echo "$KUBERNETES_BIN"
version=1.34.3
cache=${HERONRY_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/heronry}
prefix=$cache/kubernetes-$version
if [ ! -f "$prefix/complete" ]; then
  command -v micromamba >/dev/null || {
    echo "heronry: install micromamba, or name a directory with etcd, kube-apiserver, kube-scheduler and kube-controller-manager in KUBERNETES_BIN" >&2
    exit 1
  }
  echo "heronry: installing the control plane of Kubernetes $version" >&2
  rm -rf "$prefix"
  micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "kubernetes-server=$version" etcd=3.4 >&2
  touch "$prefix/complete"
fi
echo "$prefix/bin"
