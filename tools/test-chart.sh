#!/usr/bin/env bash
# test-chart.sh [check|lives|cluster|update]: tests helm/heronry, with the broker in $HERONRY_BIN, or the one that was built last.
#   check   what the chart renders for tools/chart/accepted is good for Helm, Kubernetes and the broker; tools/chart/refused is refused
#   lives   its pods live as processes in network namespaces, under load: they found a cluster, grow, shrink, are killed, and lose a disk
#   cluster Helm installs and upgrades it at a real API server, scheduler and controller manager; no pod runs
#   update  writes the keys of docs/reference/configuration.md into the chart's schema
set -euo pipefail
cd "$(dirname "$0")/.."
case ${1:-check} in
  check) what=check ;;
  lives) what=lives ;;
  cluster) what=cluster; KUBERNETES_BIN=$(tools/chart/kubernetes.sh); export KUBERNETES_BIN ;;
  update) what=schema ;;
  *) sed -n 2,6p "$0" >&2; exit 2 ;;
esac
python=$(tools/chart/setup.sh)/bin/python
exec "$python" "tools/chart/$what.py" "${@:2}"
