#!/usr/bin/env bash
# Phases of tools/test.sh and parts of `make verify`: targets of the Makefile, each with a line in a record.
#
#   phases.sh run RECORD TARGET…     makes those that have not passed yet, also after a failure; fails if one has failed
#   phases.sh table RECORD TARGET…   prints result, wall time and CPU time of each; fails unless all have passed
#   phases.sh slowest JUNIT          prints the ten slowest tests of nextest's report
set -euo pipefail
verb=$1 record=$2
shift 2

# A line of the record: target, result, and seconds of wall, user and system time. The last of a target counts.
run() {
  local target result seconds status=0 TIMEFORMAT='%0R %0U %0S'
  for target; do
    if grep -qs "^$target passed " "$record"; then continue; fi
    echo "heronry: $target" >&2
    result=passed
    { seconds=$({ time make "$target" >&7 2>&8 7>&- 8>&-; } 2>&1) || result=FAILED status=1; } 7>&1 8>&2
    echo "$target $result ${seconds##*$'\n'}" >>"$record"
  done
  return "$status"
}

table() {
  awk -v targets="$*" '
    function minutes(seconds) { return sprintf("%d:%02d", seconds / 60, seconds % 60) }
    { result[$1] = $2; wall[$1] = minutes($3); cpu[$1] = minutes($4 + $5) }
    END {
      row = "%-22s %-8s %7s %7s\n"
      printf "\n" row, "target", "result", "wall", "CPU"
      for (i = 1; i <= split(targets, all); i++) {
        target = all[i]
        printf row, target, target in wall ? result[target] : "not run", wall[target], cpu[target]
        if (result[target] != "passed") status = 1
      }
      exit status
    }' "$record"
}

slowest() {
  sed -n 's/.*<testcase name="\([^"]*\)" classname="\([^"]*\)".* time="\([^"]*\)".*/\3 \2 \1/p' "$record" | LC_ALL=C sort -rn |
    awk 'NR == 1 { print "\nthe slowest tests" } NR <= 10 { printf "%5d s  %s %s\n", $1, $2, $3 }'
}

mkdir -p "$(dirname "$record")"
touch "$record"
case $verb in
  run) run "$@" ;;
  table) table "$@" ;;
  slowest) slowest ;;
  *) echo "phases.sh: '$verb' is none of run, table and slowest" >&2; exit 2 ;;
esac
