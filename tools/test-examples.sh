#!/usr/bin/env bash
# test-examples.sh BIN [EXAMPLE...]: follows docs/operate/examples.md with the package and the image of the programs in BIN. Needs root.
set -euo pipefail
bin=$(realpath "$1")
shift
cd "$(dirname "$0")/.."
. tools/installed/root.sh
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT

installed() {
  if [ ! -d "$work/debian" ]; then
    package=$(tools/package.sh "$bin" "$work" none)
    make_root "$work/debian" "$package" haproxy socat certbot pebble
  fi
  run_test "$work/debian" "$1"
}

compose() {
  programs=${COMPOSE_BIN:-$(tools/conda.sh docker-compose-5.5.1 'name a directory with docker-compose in COMPOSE_BIN' docker-compose=5.5.1)}
  python=$(tools/chart/setup.sh)/bin/python
  tools/postgres.sh >/dev/null
  tools/install-servers.sh mosquitto-clients iproute2
  tools/dist/materials.py notices >"$work/notices"
  tools/dist/image.sh "$bin" "$work/notices" >"$work/image.tar"
  PATH=$programs:$PATH PYTHONPATH=loadtest/compare:tools/chart "$python" tools/test_compose.py "$work"
}

[ $# -gt 0 ] || set -- examples/*/
for example; do
  example=$(basename "$example")
  [ -d "examples/$example" ] || { echo "heronry: examples/ has no '$example'" >&2; exit 2; }
  echo "heronry: examples/$example" >&2
  if [ "$example" = compose ]; then compose; else installed "$example"; fi
done
