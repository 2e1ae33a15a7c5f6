#!/usr/bin/env bash
# Prints the directory of rabbitmq-server, erl and epmd: $RABBITMQ_BIN, or one outside the clone that is installed from conda-forge.
# Debian's RabbitMQ is too old to give MQTT sessions quorum queues.
set -euo pipefail
[ -z "${RABBITMQ_BIN:-}" ] || exec echo "$RABBITMQ_BIN"
version=4.2.5
exec "$(dirname "$0")/conda.sh" "rabbitmq-$version" 'name a directory with rabbitmq-server, erl and epmd in RABBITMQ_BIN' "rabbitmq-server=$version"
