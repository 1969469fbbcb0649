#!/usr/bin/env bash
# Tests the example applications under load: ./test.sh [pytest arguments], such as `-k spring`, `-k node` or `-k fastapi`.
# COTERIE_BIN: the directory of `coterie` and `coterie-sidecar`. Default: target/debug of this repository.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

# The Python SDK's script creates the environment that both share.
../../client/python/test.sh --version >/dev/null
cache=$(realpath ../../target/python)
export PYTHONPYCACHEPREFIX=$cache/pycache RUFF_NO_CACHE=true
"$cache/venv/bin/ruff" check --quiet .
"$cache/venv/bin/ruff" format --quiet --check .
exec "$cache/venv/bin/python" -m pytest "$@"
