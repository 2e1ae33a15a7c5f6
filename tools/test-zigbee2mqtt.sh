#!/usr/bin/env bash
# test-zigbee2mqtt.sh PROGRAM sample|all: a broker of its own reads the models of Zigbee2MQTT, and Jinja2 judges the values.
set -euo pipefail
program=$(realpath "$1")
cd "$(dirname "$0")/.."
folder=node/tests/interop/zigbee2mqtt
modules=$(tools/npm.sh $folder/package.json --ignore-scripts --omit=optional)
python=$(tools/venv.sh $folder/requirements.txt)
node $folder/models.mjs "$modules" | "$python" -B $folder/compare.py "$program" "$2"
