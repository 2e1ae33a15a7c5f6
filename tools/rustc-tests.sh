#!/usr/bin/env bash
# RUSTC_WRAPPER for tests. Unit tests compile their crate a second time, and Cargo would optimize that copy as it does the
# library: minutes of compiling for a second of running. Those of `cluster` simulate hundreds of nodes, and stay optimized.
if [[ " $* " = *'/src/lib.rs '*' --test '* && $CARGO_PKG_NAME != heronry-cluster ]]; then
  set -- "${@/#opt-level=1/opt-level=0}"
fi
exec "$@"
