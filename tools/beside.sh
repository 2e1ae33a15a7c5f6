#!/usr/bin/env bash
# beside.sh BACKGROUND FOREGROUND: runs two command lines at once, and fails if either does. The output of the first comes last.
set -euo pipefail
log=$(mktemp)
# In a process group of its own, so that Ctrl-C or a failure ends all that it has started.
set -m
bash -c "$1" </dev/null >"$log" 2>&1 &
background=$!
set +m
trap 'kill -- "-$background" 2>/dev/null || true; cat "$log"; rm "$log"' EXIT
bash -c "$2"
if kill -0 "$background" 2>/dev/null; then echo "heronry: waiting for $1" >&2; fi
wait "$background"
