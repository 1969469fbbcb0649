#!/usr/bin/env bash
# Generates a TypeScript and a Python client from a sidecar's /openapi.json, and calls real sidecars with both.
# It also runs the programs of docs/guides/http-clients.md.
# It needs its libraries: tests/python.sh openapi tests/openapi/run.sh
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

command -v npm >/dev/null || { echo 'Node.js 26 or newer is missing: https://nodejs.org' >&2; exit 1; }
root=$(realpath ../..)
cache=$root/target/openapi
if ! cmp --silent package-lock.json "$cache/installed.json"; then
  cp package.json package-lock.json "$cache"
  (cd "$cache" && npm ci --loglevel error --ignore-scripts --no-audit --no-fund)
  cp package-lock.json "$cache/installed.json"
fi
export PATH=$cache/node_modules/.bin:$PATH no_proxy=127.0.0.1 NO_PROXY=127.0.0.1

# The programs run beside the generated code, where their imports resolve.
rm -rf "$cache/work"
mkdir "$cache/work"
cp test_client.py client.test.ts tsconfig.json "$cache/work"
cd "$cache/work"

clusters=()
trap 'kill "${clusters[@]}"; wait' EXIT

# start VARIABLE: starts a cluster of one member, and exports the URL of its API.
start() {
  local events url
  exec {events}< <(exec "$COTERIE_BIN/coterie" up --members=1 --api-port=0 --json)
  clusters+=("$!")
  url=$(grep --max-count=1 --only-matching '"api":"[^"]*' <&"$events")
  export "$1=${url##*\"}"
}

# guide LANGUAGE: prints the guide's program, with the address of this test's sidecar.
guide() {
  sed -n "/^\`\`\`$1\$/,/^\`\`\`\$/{/^\`\`\`/d;s|http://127.0.0.1:7300|$URL_WITH_TOKEN|;p}" "$root/docs/guides/http-clients.md"
}

unset COTERIE_TOKEN
start URL_WITHOUT_TOKEN
export COTERIE_TOKEN=token-of-the-test
start URL_WITH_TOKEN
curl --fail --silent --show-error -H "Authorization: Bearer $COTERIE_TOKEN" -O "$URL_WITH_TOKEN/openapi.json"

test_typescript() {
  openapi-typescript openapi.json --output coterie.d.ts 2>warnings.txt || { cat warnings.txt; return 1; }
  diff /dev/null warnings.txt
  guide ts >guide.ts
  # The package `typescript` is version 5, which the generator requires.
  "$cache/node_modules/@typescript/native/bin/tsc"
  node --test-reporter=spec client.test.js
  diff <(echo hello) <(node guide.js)
}

test_python() {
  openapi-python-client generate --path openapi.json --meta none --output-path coterie_http --fail-on-warning
  guide python >guide.py
  # The calls are checked, but not the generator's own code, which does not pass.
  mypy --strict --follow-imports=silent --cache-dir "$cache/mypy" test_client.py guide.py
  pytest --quiet -p no:cacheprovider test_client.py
  diff <(echo hello) <(python guide.py)
}

test_typescript >typescript.log 2>&1 &
typescript=$!
test_python
status=0
wait "$typescript" || status=$?
cat typescript.log
exit "$status"
