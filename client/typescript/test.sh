#!/usr/bin/env bash
# Checks types, formatting and lints of the TypeScript SDK, its driver, its load generator and its example, and runs their tests.
# COTERIE_BIN: the directory of `coterie-sidecar`. Default: target/debug.
# Arguments go to `node --test`, for example --test-name-pattern=lock, and skip the formatter and the linter.
set -euo pipefail
root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
COTERIE_SIDECAR=$(cd "${COTERIE_BIN:-$root/target/debug}" && pwd)/coterie-sidecar
cd "$root"
sdk=client/typescript
users=(tests/sdks/typescript tests/bench/generators/typescript tests/install/apps)
packages=(examples/node tests/node)

$sdk/build.sh $sdk/test "${users[@]}" "${packages[@]}"
if (($# == 0)); then
    $sdk/node_modules/.bin/prettier --check --print-width 120 --ignore-path $sdk/.gitignore $sdk "${users[@]}" "${packages[@]}" '!**/*.md'
    $sdk/node_modules/.bin/eslint --max-warnings 0 --config $sdk/eslint.config.mjs $sdk "${users[@]}" "${packages[@]}"
fi

tests=()
for source in "$sdk"/test/*.test.ts; do tests+=("target/typescript/test/$(basename "$source" .ts).js"); done
export COTERIE_SIDECAR NODE_PATH=$root/$sdk/node_modules
# One file at a time, because the test of the package builds dist again.
exec node --test --test-concurrency=1 --test-reporter=spec --test-timeout=300000 "$@" "${tests[@]}"
