#!/usr/bin/env bash
# Runs a Python that has Patroni, the SDK, the store's module and the modules of this directory: ./python.sh [arguments]
set -euo pipefail
root=$(realpath "$(dirname "${BASH_SOURCE[0]}")/../..")
here=$root/tests/patroni sdk=$root/client/python module=$root/integrations/patroni cache=$root/target/test-patroni

install() { "$cache/venv/bin/pip" install --quiet --disable-pip-version-check "$@"; }
libraries() { cat "$here/requirements.txt" "$sdk/pyproject.toml"; }
sources() { cat "$module/pyproject.toml" "$module"/src/{,*/}*.py; }

if ! libraries | cmp --silent - "$cache/venv/libraries"; then
  python3 -m venv --clear "$cache/venv"
  install --requirement "$here/requirements.txt" --editable "$sdk"
  libraries >"$cache/venv/libraries"
fi
# Not editable, so that Patroni has to discover the module as it does for a user.
if ! sources | cmp --silent - "$cache/venv/sources"; then
  install --no-build-isolation "$module"
  sources >"$cache/venv/sources"
fi

export PYTHONPATH=$here:$sdk/tests:$root/tests/frameworks PYTHONDONTWRITEBYTECODE=1
exec "$cache/venv/bin/python" "$@"
