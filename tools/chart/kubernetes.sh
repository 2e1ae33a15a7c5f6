#!/usr/bin/env bash
# Prints the directory of Kubernetes' control plane and etcd: $KUBERNETES_BIN, or one outside the clone that is installed from conda-forge.
set -euo pipefail
[ -z "${KUBERNETES_BIN:-}" ] || exec echo "$KUBERNETES_BIN"
version=1.34.3
exec "$(dirname "$0")/../conda.sh" "kubernetes-$version" \
  'name a directory with etcd, kube-apiserver, kube-scheduler and kube-controller-manager in KUBERNETES_BIN' "kubernetes-server=$version" etcd=3.4
