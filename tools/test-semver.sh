#!/usr/bin/env bash
# Compares the SDK, and the protocol's types that it hands out, with the last release: nothing may need a new major version.
set -euo pipefail
cd "$(dirname "$0")/.."
checks=$(tools/crate.sh cargo-semver-checks 0.51.0)
# The kind of release is named, since a new major number would allow any change.
"$checks" semver-checks --package heronry-client --package heronry-xmpp --baseline-rev "$(<tools/released.txt)" --release-type minor
