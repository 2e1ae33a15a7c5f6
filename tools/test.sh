#!/usr/bin/env bash
# `make test`: its phases, two at a time, and at the end their times and the slowest tests.
set -euo pipefail
cd "$(dirname "$0")/.."
record=target/test-phases.txt junit=target/nextest/default/junit.xml
run="tools/phases.sh run $record"
rm -f "$record" "$junit"

installing='test-packages test-clients test-operations-tools lint'
compiling='rocksdb test-build'
checking='clippy rustdoc test-doc test-licences'
testing='test-built test-operations'

report() {
  tools/phases.sh slowest "$junit"
  tools/phases.sh table "$record" "setup $installing $compiling $checking $testing" || status=1
  echo "heronry: make test took $((SECONDS / 60)) min $((SECONDS % 60)) s"
  exit "${status:-0}"
}
trap report EXIT

$run setup
# Downloads and many tests leave the processors idle, so compilers run beside them.
tools/beside.sh "$run $installing" "$run $compiling"
tools/beside.sh "chrt --idle 0 $run $checking" "$run $testing"
