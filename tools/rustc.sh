#!/usr/bin/env bash
# The RUSTC_WRAPPER of tools/cargo.sh, for what Cargo's profiles cannot say. NEXT_RUSTC_WRAPPER names a further wrapper, such as a cache.
case "${CARGO_PKG_NAME:-} $* " in
  # This crate bundles the archive, which may still be compiling.
  *' --crate-name librocksdb_sys '*) "$(dirname "$0")/rocksdb.sh" >/dev/null || exit ;;
  # Test programs are not optimized: that would take minutes, and their time is spent in the libraries. The exceptions have
  # hot code of their own: the tests of `cluster` simulate hundreds of nodes, and `instructions` is measured.
  'heronry-cluster '* | *' --crate-name instructions '*) ;;
  *' --test '*) set -- "${@/#opt-level=1/opt-level=0}" ;;
esac
# One unit is optimized sooner than sixteen that are then linked, but an incremental build needs many.
if [[ " $* " = *' opt-level=1 '* && " $* " != *' incremental='* && " $* " != *' codegen-units='* ]]; then set -- "$@" -C codegen-units=1; fi
exec ${NEXT_RUSTC_WRAPPER:+"$NEXT_RUSTC_WRAPPER"} "$@"
