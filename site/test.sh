#!/usr/bin/env bash
# Builds the documentation site, and tests it in Chromium: ./test.sh [pytest arguments]
# CHROMIUM: the browser. Default: `chromium` in PATH.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

CHROMIUM=$(command -v "${CHROMIUM:-chromium}") || { echo 'Chromium is missing: sudo apt-get install chromium' >&2; exit 1; }
export CHROMIUM PYTHONDONTWRITEBYTECODE=1
. ./venv.sh
tools=$(venv requirements-test.txt)

"$tools/ruff" check --quiet --no-cache --config ../client/python/pyproject.toml .
"$tools/ruff" format --quiet --no-cache --config ../client/python/pyproject.toml --diff .
"$tools/mypy" --strict --no-error-summary --cache-dir ../target/site-tools/mypy .
./build.sh
"$tools/pytest" -p no:cacheprovider "$@"
