#!/usr/bin/env bash
# Runs the tests of OpenStack's tooz through the Python SDK, against a sidecar that they start: ./test.sh [pytest arguments]
# Without arguments it also checks the counts. conftest.py has them, and the reason for each test that cannot apply.
# COTERIE_BIN: the directory of `coterie-sidecar`. Default: target/debug of this repository.
set -euo pipefail
COTERIE_SIDECAR=$(realpath -m "${COTERIE_BIN:-$(dirname "${BASH_SOURCE[0]}")/../../target/debug}/coterie-sidecar")
cd "$(dirname "${BASH_SOURCE[0]}")"

cache=$(realpath -m ../../target/test-tooz)
sdk=../../client/python
export COTERIE_SIDECAR PYTHONPYCACHEPREFIX=$cache/pycache
if ! cat pyproject.toml "$sdk/pyproject.toml" | cmp --silent - "$cache/installed.toml"; then
  python3 -m venv --clear "$cache/venv"
  "$cache/venv/bin/pip" install --quiet --disable-pip-version-check --no-compile --editable "$sdk" --editable .
  cat pyproject.toml "$sdk/pyproject.toml" >"$cache/installed.toml"
fi

"$cache/venv/bin/ruff" check --quiet .
"$cache/venv/bin/ruff" format --quiet --diff .
"$cache/venv/bin/mypy" coterie_tooz.py
exec "$cache/venv/bin/python" -m pytest "${@:---check-counts}"
