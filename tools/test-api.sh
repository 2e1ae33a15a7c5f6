#!/usr/bin/env bash
# test-api.sh PROGRAM [ARGUMENT…]: starts a broker of its own and lets schemathesis compare its admin API with the OpenAPI
# description. The arguments go to `schemathesis run`.
set -euo pipefail
program=$(realpath "$1")
shift
cd "$(dirname "$0")/.."
python=$(tools/venv.sh node/tests/api/requirements.txt)
settings=$PWD/node/tests/api/schemathesis.toml

scratch=$(mktemp -d)
cd "$scratch"
# A loopback address that is this run's alone.
ip=127.254.$(($$ / 250 % 250)).$(($$ % 250 + 1))
flags=(--set "admin.listen=$ip:5280" --set "edge.c2s=$ip:5222" --set "edge.c2s_tls=$ip:5223"
  --set registration.signed=true --set registration.invitations=admins --set sinks.run=false)
mkfifo ready
"$program" run "${flags[@]}" >ready 2>log &
broker=$!
trap 'kill "$broker" 2>/dev/null; wait "$broker" || true; rm -rf "$scratch"' EXIT
exec 3<ready
read -r _ <&3 || { cat log >&2; exit 1; }

# What the description's examples name.
"$program" user add meter-7 --no-password "${flags[@]}" >/dev/null
"$program" stream add meters --topics 'meters/#' "${flags[@]}" >/dev/null
"$program" consumer add meters billing "${flags[@]}" >/dev/null
"$program" publish meters/7/power 21.5 --raw --retain "${flags[@]}" >/dev/null

HERONRY_ADMIN_TOKEN=$(cat heronry-data/admin.token) no_proxy=$ip \
  "$python" -m schemathesis.cli --config-file "$settings" run "http://$ip:5280/api/v1/openapi.json" "$@"
if grep -E 'panicked| ERROR ' log; then exit 1; fi
