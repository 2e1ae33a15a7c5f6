#!/usr/bin/env bash
# Tests that verify.sh goes on where it was stopped and hides no failure, in a repository with targets that only leave a trace.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
install -D -t "$work/tools" "$(dirname "$0")"/{phases,verify}.sh
cd "$work"
unset BIN MAKEFLAGS
# shellcheck disable=SC2016
printf 'build a b c:\n\t@printf "$@ " >>target/ran; [ $@ = build -o "$(BIN)" = target/release ] && [ ! -e target/break-$@ ]\n' >Makefile
echo target >.gitignore
git init --quiet
git add .
git -c user.name=test -c user.email=test@localhost -c commit.gpgsign=false commit --quiet --message test
mkdir target

# expect WHAT OUTCOME: the targets that have run, the results in the table, and the exit code.
expect() {
  local status=0 outcome
  : >target/ran
  tools/verify.sh a b c >target/out 2>/dev/null || status=$?
  outcome="$(<target/ran)| $(tail -n 4 target/out | awk '{ printf "%s ", $2 }')| $status"
  [ "$outcome" = "$2" ] || { echo "heronry: $1: '$outcome', not '$2'" >&2; exit 1; }
  echo "ok      $1"
}

touch target/break-build
expect 'no part runs without the build' 'build | FAILED not not not | 1'
mv target/break-{build,b}
expect 'a part that fails does not stop the others' 'build a b c | passed passed FAILED passed | 1'
rm target/break-b
expect 'the next run repeats only that part' 'build b | passed passed passed passed | 0'
! tools/verify.sh a nonsense 2>target/out || exit 1
[[ $(<target/out) = *"'nonsense' is no target"* && $(<target/ran) = 'build b ' ]]
echo 'ok      a misspelt part is refused before the build'
touch new-source
expect 'other sources are verified anew' 'build a b c | passed passed passed passed | 0'
