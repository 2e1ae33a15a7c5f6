#!/usr/bin/env bash
# Checks alerts, their runbook and the chart's dashboards against each other and against docs/reference/metrics.md. No broker is needed.
set -euo pipefail
cd "$(dirname "$0")/.."
rules=helm/heronry/alerts/heronry.yaml
tests=helm/heronry/alerts/heronry.test.yaml
runbook=docs/runbook.md
dashboards=(helm/heronry/dashboards/*.json)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

failed=0
# fail SENTENCE LINES: says what is wrong with each of the lines, if there are any.
fail() {
  [ -n "$2" ] || return 0
  while read -r line; do echo "heronry: $line $1" >&2; done <<<"$2"
  failed=1
}
# Runs promtool, which is heard only when something is wrong.
promtool() { command promtool "$@" >"$work/said" 2>&1 || { cat -s "$work/said" >&2; failed=1; }; }

tools/prometheus.sh
promtool check rules "$rules"
promtool test rules "$tests"

sed -n 's/^ *- alert: //p' "$rules" | sort -u >"$work/alerts"
sed -n 's/^## \(Heronry.*\)$/\1/p' "$runbook" | sort >"$work/sections"
sed -n 's/^  - name: \(Heronry[A-Za-z]*\).*$/\1/p' "$tests" | sort -u >"$work/tested"
fail "has no section in $runbook" "$(comm -23 "$work/alerts" "$work/sections")"
fail "has a section in $runbook and is no alert" "$(comm -13 "$work/alerts" "$work/sections")"
fail "has no test in $tests" "$(comm -23 "$work/alerts" "$work/tested")"

# Each alert names its own section.
sed -n -e 's/^ *- alert: //p' -e 's/^ *runbook_url: //p' "$rules" | paste - - | while read -r alert url; do
  [ "$url" = "$runbook#${alert,,}" ] || echo "$alert"
done >"$work/elsewhere"
fail "does not say runbook_url: $runbook# and its own name in small letters" "$(cat "$work/elsewhere")"

# The expressions of the dashboards, with the variables that Grafana puts in. promtool reads them as rules.
{
  echo 'groups: [{name: dashboards, rules: ['
  sed -n 's/^ *"expr": \(".*"\),\{0,1\}$/\1/p' "${dashboards[@]}" | sort -u |
    sed -e 's/[$]__rate_interval/5m/g' -e 's/[$][a-z]*/.*/g' -e 's/.*/{record: "a:panel", expr: &},/'
  echo ']}]'
} >"$work/panels.yaml"
[ "$(grep -c 'a:panel' "$work/panels.yaml")" -gt 50 ] || fail "are not read: has their format changed?" "the dashboards' expressions"
promtool check rules --lint=none "$work/panels.yaml"
for dashboard in "${dashboards[@]}"; do
  python3 -m json.tool "$dashboard" /dev/null || fail "is not JSON" "$dashboard"
done

# Names on docs/reference/metrics.md are with or without the prefix that they are served with; histograms are asked for by their parts.
sed -n 's/^| .\([a-z0-9_]*\). | \(counter\|gauge\|histogram\) |.*/\1 \2/p' docs/reference/metrics.md | while read -r name kind; do
  case $name in heronry_* | process_*) ;; *) name=heronry_$name ;; esac
  [ "$kind" != histogram ] || printf '%s\n' "$name"_{bucket,count,sum}
  [ "$kind" = histogram ] || echo "$name"
done | sort -u >"$work/known"
grep -ohE '\b(heronry|process)_[a-z0-9_]+' "$rules" "$tests" "${dashboards[@]}" | sort -u >"$work/used"
fail "is used and not on docs/reference/metrics.md" "$(comm -13 "$work/known" "$work/used")"
# Without a prefix they are served for older dashboards only.
sed -n 's/^heronry_//p' "$work/known" | grep -v '^build_info$' >"$work/bare"
fail "is used without its prefix heronry_" "$(grep -ohwFf "$work/bare" "$rules" "${dashboards[@]}" | sort -u)"

[ "$failed" = 0 ] || exit 1
echo "$(wc -l <"$work/alerts") alerts and $(grep -c 'a:panel' "$work/panels.yaml") expressions of ${#dashboards[@]} dashboards are in order"
