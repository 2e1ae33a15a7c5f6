#!/usr/bin/env bash
# test.sh SUITE…: `make test`, `make check` and `make test-operations`, alone or together. Runs their phases two at a time, and
# prints the time of each at the end.
set -euo pipefail
cd "$(dirname "$0")/.."
suites=" $* " record=target/test-phases.txt junit=target/nextest/whole/junit.xml
run="tools/phases.sh run $record"
rm -f "$record" "$junit"

# of SUITES PHASE…: prints the phases if one of these suites is wanted.
of() { [[ ! $suites =~ \ ($1)\  ]] || printf '%s ' "${@:2}"; }
installing=$(of 'test|test-operations' test-packages; of test test-clients; of test-operations test-operations-tools; of check lint-packages lint deny)
compiling=$(of 'test|test-operations' test-build)
checking=$(of test test-doc; of check clippy rustdoc)
testing=$(of test test-built; of test-operations test-operations-built)

report() {
  tools/phases.sh slowest "$junit"
  tools/phases.sh table "$record" "setup $installing $compiling $checking $testing" || status=1
  echo "heronry: make${suites}took $((SECONDS / 60)) min $((SECONDS % 60)) s"
  exit "${status:-0}"
}
trap report EXIT

$run setup
# Downloads and many tests leave the processors idle, so compilers run beside them.
tools/beside.sh "$run $installing" "$run $compiling"
if [ -n "$testing" ]; then tools/beside.sh "chrt --idle 0 $run $checking" "$run $testing"; else bash -c "$run $checking"; fi
