#!/usr/bin/env bash
# fuzz.sh SECONDS [PART-OF-A-NAME]: searches with each fuzz target for so long, or with those that are called so.
# The folder of a crate names its targets, and no other crate is compiled.
#
# A target is a test named fuzz_… in any crate of the workspace, in its library or in one of its test programs.
# libFuzzer, on stable Rust: the compiler counts what is reached by flags that it has, and no sanitizer is needed for what has no unsafe code.
# Inputs that lead further are kept in target/fuzz/corpus for the next time; one that breaks something is left in the target's `crashes`, which every test
# run tries again.
set -euo pipefail
cd "$(dirname "$0")/.."
seconds=$1 part=${2:-}

flags='--cfg fuzzing --cfg fuzzing_libfuzzer --cfg tokio_unstable -Cpasses=sancov-module'
for counted in level=4 inline-8bit-counters pc-table trace-compares stack-depth; do
  flags+=" -Cllvm-args=-sanitizer-coverage-$counted"
done
host=$(rustc -vV | sed -n 's/^host: //p')

# Prints the crate's folder and cargo's flag for each test program that has a target. No other program links with these flags.
suites() {
  git grep -l --untracked 'fn fuzz_' -- '*.rs' ':!vendor' |
    sed -E 's#^(.*)/tests/([^/.]+)(/.*|\.rs)$#\1 --test=\2#; s#^(.*)/src(/.*| .*)$#\1 --lib#' | sort -u
}

found=0
while read -r -u 3 crate suite; do
  [ ! -d "$part" ] || [ "$crate" = "$part" ] || continue
  # With a target that is named the flags are not for build scripts.
  program=$(RUSTFLAGS=$flags cargo test --no-run --profile fuzz --target "$host" --target-dir target/fuzz --all-features \
    --manifest-path "$crate/Cargo.toml" "$suite" --message-format json-render-diagnostics | grep -o '"executable":"[^"]*"' | tail -n 1 | cut -d'"' -f4)
  for target in $("$program" --list --format terse | sed -n 's/: test$//p' | grep -E '(^|::)fuzz_[^:]*$' || true); do
    [[ $crate::$target = *"$part"* ]] || continue
    found=1
    # Asked this way, bolero prints the folder of a target's inputs and runs nothing.
    place=$(CARGO_BOLERO_SELECT=all "$program" "$target" --exact --nocapture | sed -n 's/.*"work_dir":"\([^"]*\)".*/\1/p')
    kept=$PWD/target/fuzz/corpus/$crate/${target//::/-}
    mkdir -p "${place:?$target is no test of bolero}/corpus" "$place/crashes" "$kept"
    echo "heronry: $crate $target, $seconds seconds" >&2
    BOLERO_TEST_NAME=$target BOLERO_LIBTEST_HARNESS=1 \
      BOLERO_LIBFUZZER_ARGS="$kept $place/corpus $place/crashes -artifact_prefix=$place/crashes/ -timeout=10 -max_total_time=$seconds -print_final_stats=1" \
      "$program" "$target" --exact --nocapture --quiet --test-threads 1
    rmdir --ignore-fail-on-non-empty "$place/crashes" "$place/corpus" "$place" "$(dirname "$place")"
  done
done 3< <(suites)
[ "$found" = 1 ] || { echo "heronry: no fuzz target has '$part' in its name" >&2; exit 1; }
