#!/usr/bin/env bash
# Lints what is not Rust: shell with shellcheck, Python with ruff and mypy, JavaScript with ESLint. Installs them once per machine.
set -euo pipefail
cd "$(dirname "$0")/.."
cache=${HERONRY_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/heronry}
tools=$cache/lint-$(sha256sum tools/lint.sh | cut -c 1-12)
if [ ! -f "$tools/complete" ]; then
  echo "heronry: installing linters" >&2
  python3 -m venv --clear "$tools"
  "$tools/bin/pip" install --quiet --disable-pip-version-check ruff==0.17.8 mypy==2.5.0
  npm install --silent --no-audit --no-fund --prefix "$tools" eslint@9 @eslint/js@9 globals@16
  cat >"$tools/eslint.config.mjs" <<'CONFIG'
import js from "@eslint/js";
import globals from "globals";
export default [js.configs.recommended, { languageOptions: { globals: { ...globals.node, ...globals.browser } } }];
CONFIG
  touch "$tools/complete"
fi

git ls-files -z '*.sh' .ci/run | xargs -0 shellcheck
git ls-files -z '*.py' | xargs -0 "$tools/bin/ruff" check --quiet --no-cache --select E4,E7,E9,F --output-format concise
"$tools/bin/mypy" --no-error-summary --cache-dir "$tools/mypy" --config-file tools/chart/pyproject.toml tools/chart
"$tools/bin/mypy" --no-error-summary --cache-dir "$tools/mypy" --strict --allow-untyped-calls --follow-imports silent \
  loadtest/compare/{bench*,command,host,million*,scale_out,test*,train}.py
git ls-files -z '*.js' '*.mjs' | xargs -0 "$tools/node_modules/.bin/eslint" --config "$tools/eslint.config.mjs"
