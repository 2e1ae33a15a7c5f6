#!/usr/bin/env bash
# RUSTC_WRAPPER for the builds that record or use the execution profile, which names functions by their symbols. Cargo makes a
# crate's symbols depend on the versions and features of all crates below it; here they depend on its name and major version.
# PGO_RUSTC_WRAPPER names a further wrapper, such as a cache.
arguments=()
for argument; do
  if [[ $argument = metadata=* && " $*" = *' -Cprofile-'* ]]; then
    crate=$CARGO_PKG_NAME
    # Only other projects' crates can be there in two versions.
    [[ $crate = heronry* ]] || crate+=-$(sed -E 's/^((0\.)*[0-9]+).*/\1/' <<<"$CARGO_PKG_VERSION")
    crate+=${CARGO_BIN_NAME:+-$CARGO_BIN_NAME}
    argument=metadata=$crate
  fi
  # Recording runs little of the crates that are optimized for size.
  if [[ $argument = opt-level=[sz] && " $*" = *' -Cprofile-generate'* ]]; then argument=opt-level=0; fi
  arguments+=("$argument")
done
# Counters keep functions that nobody calls, among them callers of what tools/rocksdb-c++ leaves out.
if [[ ${CARGO_BIN_NAME:-} && " $*" = *' -Cprofile-generate'* ]]; then
  arguments+=('-Clink-arg=-Wl,--unresolved-symbols=ignore-all,-z,lazy')
fi
exec ${PGO_RUSTC_WRAPPER:+"$PGO_RUSTC_WRAPPER"} "${arguments[@]}"
