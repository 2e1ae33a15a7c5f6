#!/usr/bin/env bash
# Prints the directory of rabbitmq-server, erl and epmd: $RABBITMQ_BIN, or one outside the clone that is installed from conda-forge.
# Debian's RabbitMQ is too old to give MQTT sessions quorum queues.
set -euo pipefail
[ -z "${RABBITMQ_BIN:-}" ] || exec echo "$RABBITMQ_BIN"
version=4.2.5
cache=${HERONRY_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/heronry}
prefix=$cache/rabbitmq-$version
if [ ! -f "$prefix/complete" ]; then
  command -v micromamba >/dev/null || {
    echo "heronry: to measure RabbitMQ, install micromamba, or name a directory with rabbitmq-server, erl and epmd in RABBITMQ_BIN" >&2
    exit 1
  }
  echo "heronry: installing RabbitMQ $version" >&2
  rm -rf "$prefix"
  micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "rabbitmq-server=$version" >&2
  touch "$prefix/complete"
fi
echo "$prefix/bin"
