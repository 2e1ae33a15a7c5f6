#!/usr/bin/env bash
# test-image.sh [ARCHIVE]: loads an image and runs its programs. Without an archive, it makes one of the broker in $HERONRY_BIN, or the one that
# was built last, and the load tool beside it. Needs root.
set -euo pipefail
cd "$(dirname "$0")/.."
say() { echo "heronry: $*" >&2; }

archive=${1:-} binary=${HERONRY_BIN:-}
for built in target/release/heronry target/quick/heronry target/debug/heronry; do
  if [ -z "$binary" ] && [ -x "$built" ]; then binary=$built; fi
done
[ -n "$archive" ] || [ -x "$binary" ] || { say "there is no broker to put into an image: run 'make build', or name one with HERONRY_BIN"; exit 1; }

[ "$(id -u)" = 0 ] || { say "testing the image needs root"; exit 1; }

work=$(mktemp -d)
store=(--root "$work/store" --runroot "$work/run" --storage-driver vfs)
container='' pid=''
finish() {
  [ -z "$pid" ] || kill "$pid" 2>/dev/null || true
  [ -z "$container" ] || buildah "${store[@]}" rm "$container" >/dev/null 2>&1 || true
  rm -rf "$work"
}
trap finish EXIT

if [ -z "$archive" ]; then
  archive=$work/image.tar
  tools/dist/materials.py notices >"$work/notices"
  tools/dist/image.sh "$(dirname "$binary")" "$work/notices" >"$archive"
fi
container=$(buildah "${store[@]}" from --quiet "docker-archive:$archive")
within() { buildah "${store[@]}" run --isolation chroot "$container" -- "$@"; }

# Ports are the machine's own, so the broker gets an address that nobody else has.
ip=127.$((RANDOM % 200 + 20)).$((RANDOM % 250)).1
flags=(--set "admin.listen=$ip:5280" --set "edge.c2s=$ip:5222" --set "edge.c2s_tls=$ip:5223")
within heronry run "${flags[@]}" >"$work/out" 2>"$work/log" &
running=$!
for _ in $(seq 300); do
  grep -q '^heronry: ready' "$work/out" && break
  kill -0 "$running" 2>/dev/null || break
  sleep 0.1
done
pid=$(ss --no-header --listening --tcp --processes src "$ip:5280" | sed -n 's/.*pid=\([0-9]*\).*/\1/p')
grep '^heronry: ready' "$work/out" || { cat "$work/log" >&2; say "the broker does not start in the image"; exit 1; }

fail=0
expect() {
  if [ "$2" = "$3" ]; then echo "ok      $1: ${2:-nothing}"; else say "$1: '$2', not '$3'"; fail=1; fi
}
within heronry self-test "${flags[@]}"
within heronry status "${flags[@]}" >/dev/null || { say "heronry status in the image ends with $?"; fail=1; }
within heronry probe healthz "${flags[@]}" || { say "heronry probe healthz, the image's health check, ends with $?"; fail=1; }
within heronry-loadtest --version || { say "heronry-loadtest in the image ends with $?"; fail=1; }
root=$(buildah "${store[@]}" mount "$container")
expect 'the user of the process' "$(awk '/^Uid/ { print $2 }' "/proc/$pid/status")" 5222
expect 'what it has written elsewhere' "$(find "$root" -path "$root/var/lib/heronry" -prune -o -user 5222 -print)" ''
expect 'programs' "$(find "$root" -path "$root/etc" -prune -o -type f -executable ! -name '*.so*' -printf '%f\n' | sort | xargs)" 'heronry heronry-loadtest'
expect 'its licences' "$(find "$root/usr/share/doc" -type f -size +0 -printf '%P\n' | LC_ALL=C sort | xargs)" \
  'heronry/LICENSE heronry/THIRD-PARTY-NOTICES.txt libc6/copyright libstdc++6/copyright'
inspect() { buildah "${store[@]}" inspect --format "$1" "$container"; }
expect 'the signal that ends it' "$(inspect '{{.Docker.Config.StopSignal}}')" SIGTERM
expect 'its health check' "$(inspect '{{.Docker.Config.Healthcheck.Test}}')" '[CMD heronry probe healthz]'
expect 'its volume' "$(inspect '{{.Docker.Config.Volumes}}')" 'map[/var/lib/heronry:{}]'
kill "$pid"
wait "$running" && code=0 || code=$?
pid=''
expect 'its exit code after SIGTERM' "$code" 0
echo "ok      the image has $(du -sm "$root" | cut -f 1) MB"
[ "$fail" = 0 ]
