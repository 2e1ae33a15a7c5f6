#!/usr/bin/env bash
# Compiles RocksDB's C++ once per machine and prints the directory that holds librocksdb.a. --path only prints it.
#
# Cargo would compile it again for every profile and target directory, so the archive is made outside all of them, keyed by the version of librocksdb-sys in Cargo.lock and by rocksdb-c++, and every build is pointed at it with
# ROCKSDB_LIB_DIR and ROCKSDB_STATIC=1 (see cargo.sh). HERONRY_CACHE moves the place. Progress goes to standard error.
set -euo pipefail
cd "$(dirname "$0")/.."

version=$(awk '/^name = "librocksdb-sys"$/ { getline; gsub(/"/, "", $3); print $3 }' Cargo.lock)
[ -n "$version" ] || { echo "rocksdb.sh: librocksdb-sys is not in Cargo.lock" >&2; exit 1; }
cache=${HERONRY_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/heronry}
dir=$cache/rocksdb-$version-$(sha256sum tools/rocksdb-c++ | cut -c 1-8)
if [ -f "$dir/librocksdb.a" ] || [ "${1:-}" = --path ]; then echo "$dir"; exit 0; fi

mkdir -p "$dir/build/src"
exec 9>"$dir/lock"
flock 9
if [ -f "$dir/librocksdb.a" ]; then echo "$dir"; exit 0; fi

cat >&2 <<TXT
heronry: compiling RocksDB ${version#*+} (C++). This happens once per machine and takes some minutes.
         The archive is kept in $dir
TXT
cat >"$dir/build/Cargo.toml" <<TOML
[package]
name = "rocksdb-archive"
version = "0.0.0"
edition = "2021"
[workspace]
[dependencies]
librocksdb-sys = { version = "=${version%%+*}", default-features = false, features = ["lz4", "bindgen-runtime"] }
TOML
echo 'fn main() {}' >"$dir/build/src/main.rs"

# tools/rocksdb-c++ compiles 6 units instead of 343 files.
export CXX=$PWD/tools/rocksdb-c++
unset ROCKSDB_LIB_DIR ROCKSDB_STATIC CARGO_BUILD_TARGET RUSTFLAGS RUSTC_WRAPPER

started=$(date +%s)
(
  cd "$dir/build"
  CARGO_TARGET_DIR=$dir/build/target CARGO_PROFILE_RELEASE_OPT_LEVEL=2 cargo build --release --quiet >"$dir/build.log" 2>&1
) &
builder=$!
trap 'kill "$builder" 2>/dev/null || true' EXIT
while kill -0 "$builder" 2>/dev/null; do
  for _ in 1 2 3 4 5 6 7 8 9 10; do kill -0 "$builder" 2>/dev/null || break; sleep 3; done
  # Before cargo has fetched the sources there is no such directory: that is no reason to give up.
  units=$({ find "$dir/build/target" -path '*librocksdb-sys*' -name '*.unity.cc' 2>/dev/null || true; } | wc -l)
  echo "heronry: RocksDB, unit $units of 6, $((($(date +%s) - started) / 60)) min" >&2
done
if ! wait "$builder"; then
  echo "heronry: RocksDB did not compile; the end of $dir/build.log:" >&2
  tail -n 30 "$dir/build.log" >&2
  exit 1
fi
archive=$(find "$dir/build/target" -name librocksdb.a | head -n 1)
cp "$archive" "$dir/librocksdb.a.new"
mv "$dir/librocksdb.a.new" "$dir/librocksdb.a"
rm -rf "$dir/build"
echo "heronry: RocksDB is ready after $((($(date +%s) - started) / 60)) min" >&2
echo "$dir"
