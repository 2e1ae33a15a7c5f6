#!/usr/bin/env bash
# Lints what is not Rust: shell with shellcheck, Python with ruff and mypy, JavaScript with ESLint, and the console
# also with Prettier and TypeScript, and the workflows with actionlint. Installs them once per machine. With --write, it first formats the console.
set -euo pipefail
cd "$(dirname "$0")/.."
cache=${HERONRY_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/heronry}
tools=$cache/lint-$(sha256sum tools/lint.sh | cut -c 1-12)
if [ ! -f "$tools/complete" ]; then
  echo "heronry: installing linters" >&2
  python3 -m venv --clear "$tools"
  "$tools/bin/pip" install --quiet --disable-pip-version-check ruff==0.17.8 mypy==2.5.0
  npm install --silent --no-audit --no-fund --prefix "$tools" eslint@9 @eslint/js@9 globals@16 \
    prettier@3.10.3 typescript@5.9.3 openapi-typescript@7.13.0
  cat >"$tools/eslint.config.mjs" <<'CONFIG'
import js from "@eslint/js";
import globals from "globals";
export default [js.configs.recommended, { languageOptions: { globals: { ...globals.node, ...globals.browser } } }];
CONFIG
  touch "$tools/complete"
fi

"$tools/node_modules/.bin/prettier" --log-level warn --print-width 120 "${1:---check}" node/console node/tests/interop/web/console

git ls-files -z '*.sh' .ci/run | xargs -0 shellcheck
actionlint=$(command -v actionlint) || actionlint=$(tools/conda.sh actionlint-1.7.12 'put actionlint on the PATH' actionlint=1.7.12)/actionlint
"$actionlint" .github/workflows/*.yml
git ls-files -z '*.py' | xargs -0 "$tools/bin/ruff" check --quiet --no-cache --select E4,E7,E9,F --output-format concise
"$tools/bin/mypy" --no-error-summary --cache-dir "$tools/mypy" --config-file tools/chart/pyproject.toml tools/chart tools/dist/materials.py
"$tools/bin/mypy" --no-error-summary --cache-dir "$tools/mypy" --strict --allow-untyped-calls --follow-imports silent \
  loadtest/compare/{backups,bench*,command,console,disaster,failover*,host,idle_devices,imports,million*,outages*,pipeline,postgres,runs,s3,scale_out,searches,soak*,test*,things,throttle,train}.py
git ls-files -z '*.js' '*.mjs' | xargs -0 "$tools/node_modules/.bin/eslint" --config "$tools/eslint.config.mjs"

# The console's requests are checked against the API's description. For that, an event counts as its stream's content.
mkdir -p target/console
sed 's/"x-itemSchema"/"schema"/' docs/openapi.json >target/console/openapi.json
"$tools/node_modules/.bin/openapi-typescript" target/console/openapi.json --default-non-nullable=false \
  --output target/console/openapi.d.ts >/dev/null
"$tools/node_modules/.bin/tsc" --project node/console
