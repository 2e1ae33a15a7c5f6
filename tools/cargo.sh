#!/usr/bin/env bash
# cargo.sh ARGUMENT…: runs Cargo as the Makefile does. Every build links one archive of RocksDB, which is compiled beside the
# crates if this machine does not have it yet.
set -euo pipefail
tools=$(realpath "$(dirname "$0")")
ROCKSDB_LIB_DIR=$("$tools/rocksdb.sh" --path)
[ "${RUSTC_WRAPPER:-}" = "$tools/rustc.sh" ] || export NEXT_RUSTC_WRAPPER=${RUSTC_WRAPPER:-}
export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1 RUSTC_WRAPPER=$tools/rustc.sh
# Huge pages save rustc's allocator a tenth of its time.
export MALLOC_CONF=${MALLOC_CONF:-thp:always,metadata_thp:always}
[ ! -f "$ROCKSDB_LIB_DIR/librocksdb.a" ] || exec cargo "$@"
exec "$tools/beside.sh" "${tools@Q}/rocksdb.sh >/dev/null 2>&3" "cargo ${*@Q}" 3>&2
