#!/usr/bin/env bash
# Builds the TypeScript SDK into dist, and then each given project that uses it: ./build.sh [DIRECTORY…]
# A project's tsconfig.json has an outDir in target/typescript, where `@coterie/client` resolves to this package.
# A project with a package-lock.json gets its dependencies installed.
# A step whose inputs have not changed is skipped, and concurrent builds take turns.
set -euo pipefail
projects=()
for project in "$@"; do projects+=("$(cd "$project" && pwd)"); done
cd "$(dirname "${BASH_SOURCE[0]}")"
built=../../target/typescript
mkdir -p "$built/node_modules/@coterie"
exec 9>"$built/lock" >&2
if command -v flock >/dev/null; then flock 9; fi

# step STAMP COMMAND INPUT…
step() {
    local inputs
    inputs=$(find "${@:3}" \( -name generated -o -name node_modules \) -prune -o -type f -exec cksum {} + | LC_ALL=C sort | cksum)
    if [[ ! -f $1 || $(<"$1") != "$inputs" ]]; then
        rm -f "$1"
        "$2"
        echo "$inputs" >"$1"
    fi
}

install() {
    npm ci --include=dev --ignore-scripts --no-audit --no-fund --no-dry-run
}

compile_sdk() {
    node scripts/generate.mjs
    rm -rf "$built/dist"
    node_modules/.bin/tsc --outDir "$built/dist"
    rm -rf dist
    mv "$built/dist" dist
}

compile_project() {
    node_modules/.bin/tsc --project "$project"
}

step node_modules/.inputs install package-lock.json
step dist/.inputs compile_sdk src scripts tsconfig.json package-lock.json ../../proto/coterie/v1
[[ $built/node_modules/@coterie/client -ef . ]] || ln -sfn "$PWD" "$built/node_modules/@coterie/client"
for project in ${projects[@]+"${projects[@]}"}; do
    if [[ -f $project/package-lock.json ]]; then
        (cd "$project"; step node_modules/.inputs install package-lock.json)
    fi
    if [[ -f $project/tsconfig.json ]]; then
        step "$built/inputs-$(cksum <<<"$project" | cut -d' ' -f1)" compile_project "$project" dist/.inputs
    fi
done
