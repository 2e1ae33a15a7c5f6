#!/usr/bin/env bash
# Prints the directory of PostgreSQL's programs, for tests. Installs the server if it is missing.
set -euo pipefail

newest() { find /usr/lib/postgresql -path '*/bin/initdb' -printf '%h\n' 2>/dev/null | sort -V | tail -n 1 | grep .; }

newest && exit
if initdb=$(command -v initdb); then
  dirname "$(readlink -f "$initdb")"
  exit
fi
# Tests that run side by side wait for one installation.
flock "$0" "$(dirname "$0")/install-servers.sh" postgresql
newest
