#!/usr/bin/env bash
# Checks types, formatting and lints of the TypeScript SDK, its driver and its load generator, and runs its own tests.
# COTERIE_BIN: the directory of `coterie-sidecar`. Default: target/debug.
# Arguments go to `node --test`, for example --test-name-pattern=lock, and skip the formatter and the linter.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
COTERIE_SIDECAR=$(cd "${COTERIE_BIN:-$root/target/debug}" && pwd)/coterie-sidecar
cd "$root"
sdk=client/typescript
users=(tests/sdks/typescript tests/bench/generators/typescript tests/install/apps)

$sdk/build.sh $sdk/test "${users[@]}"
if (($# == 0)); then
    $sdk/node_modules/.bin/prettier --check --print-width 120 --ignore-path $sdk/.gitignore $sdk "${users[@]}" '!**/*.md'
    $sdk/node_modules/.bin/eslint --max-warnings 0 --config $sdk/eslint.config.mjs $sdk "${users[@]}"
fi

tests=()
for source in "$sdk"/test/*.test.ts; do tests+=("target/typescript/test/$(basename "$source" .ts).js"); done
export COTERIE_SIDECAR NODE_PATH=$root/$sdk/node_modules
exec node --test --test-reporter=spec --test-timeout=300000 "$@" "${tests[@]}"
