#!/usr/bin/env bash
# Lints the soak test, and shows that each of its checks fails on a forged history: ./test.sh [pytest arguments]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

./python.sh -m ruff check --no-cache --quiet .
./python.sh -m ruff format --no-cache --quiet --diff .
./python.sh -m mypy --exclude test_ .
exec ./python.sh -m pytest --quiet "$@"
