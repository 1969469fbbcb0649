#!/usr/bin/env bash
# Runs all tests, against a cluster that they start: ./test.sh [pytest arguments]
# COTERIE_BIN: the directory of `coterie` and `coterie-sidecar`. Default: target/debug of this repository.
# COTERIE_TEST_SIDECARS: the sidecars that the tests call, `members` or `clients`. Default: members.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

cache=$(realpath -m ../../target/python)
venv=$cache/venv
mkdir -p "$cache"
if ! cmp --silent pyproject.toml "$cache/installed.toml"; then
  python3 -m venv --clear "$venv"
  "$venv/bin/pip" install --quiet --disable-pip-version-check --editable '.[test]'
  cp pyproject.toml "$cache/installed.toml"
fi
# Keep caches out of the source tree.
export PYTHONPYCACHEPREFIX=$cache/pycache MYPY_CACHE_DIR=$cache/mypy
exec "$venv/bin/python" -m pytest -o "cache_dir=$cache/pytest" "$@"
