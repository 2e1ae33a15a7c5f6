#!/usr/bin/env bash
# tools/bikes.sh PROGRAMS [FLAGS]: the bike rental of docs/things/bikes.md, on a broker of its own that leaves nothing behind.
# PROGRAMS is the directory of heronry and heronry-loadtest; FLAGS are those of `heronry-loadtest bikes`.
set -euo pipefail
programs=${1:?usage: tools/bikes.sh PROGRAMS [FLAGS]}
shift
data=$(mktemp -d "${TMPDIR:-/tmp}/heronry-bikes-XXXXXX")
ip=127.82.$((RANDOM % 250 + 1)).1
flags=(--data "$data/broker" --set "admin.listen=$ip:5280")
ulimit -Sn "$(ulimit -Hn)"

"$programs/heronry" run "${flags[@]}" --set "edge.c2s=$ip:5222" --set "edge.c2s_tls=$ip:5223" \
  --set "gateway.mqtt.listen_tls=$ip:8883" --set "gateway.coap.listen_tls=$ip:5684" \
  --set registration.signed=true --set auth.mechanisms=SCRAM-SHA-256 >"$data/log" 2>&1 &
pids=($!)
trap 'kill "${pids[@]}" 2>/dev/null || true; wait; rm -rf "$data"' EXIT
trap 'exit 130' INT TERM
until grep -qs '^heronry: ready' "$data/log"; do
  kill -0 "${pids[0]}" 2>/dev/null || { cat "$data/log" >&2; exit 1; }
  sleep 0.1
done

secret=$("$programs/heronry" key add bikes --quota 10000 "${flags[@]}")
BIKES_SECRET=$secret "$programs/heronry-loadtest" bikes --server "$ip:5222" --mqtt "$ip:8883" --coap "$ip:5684" \
  --ca "$data/broker/tls/self-signed.pem" "$@" &
pids+=($!)
wait $!
