#!/usr/bin/env bash
# tree.sh BIN PREFIX: puts what the archive and the Debian package share into PREFIX/bin and PREFIX/share.
set -euo pipefail
bin=$(realpath "$1") prefix=$(realpath -m "$2")
cd "$(dirname "$0")/../.."
command -v python3 >/dev/null || tools/install-servers.sh python3
umask 022
put() { install -D --mode 644 /dev/stdin "$prefix/share/$1"; }

install -D --strip -t "$prefix/bin" "$bin"/heronry{,-loadtest}
"$bin/heronry" manual | gzip --best --no-name | put man/man1/heronry.1.gz
"$bin/heronry" completion bash | put bash-completion/completions/heronry
tools/dist/materials.py notices | put doc/heronry/THIRD-PARTY-NOTICES.txt

# Pages keep the paths by which messages and links name them. Untracked files may be the secrets of an example that was tried.
documents=(README.md SECURITY.md LICENSE docs examples helm/heronry/{alerts/heronry.yaml,dashboards})
if [ -e .git ]; then git ls-files -z "${documents[@]}"; else find "${documents[@]}" -type f ! -name '.*' -print0; fi |
  xargs -0 cp --parents --target-directory "$prefix/share/doc/heronry"
chmod -R u=rwX,go=rX "$prefix/share/doc/heronry"
