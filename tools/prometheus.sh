#!/usr/bin/env bash
# Installs Debian's package `prometheus` when it is not there: tests scrape a broker with it, try the dashboard's expressions, and
# lint metrics with its promtool. Says what it installs; says nothing when everything is there. No service is started.
set -euo pipefail

command -v prometheus >/dev/null && command -v promtool >/dev/null && exit 0
exec "$(dirname "$0")/install-servers.sh" prometheus
