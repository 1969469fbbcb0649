#!/usr/bin/env bash
# The sdists of the Python SDK and of the store for Patroni, and the wheels that are built from them.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"
need_venv

tools=$staging/python
if [ ! -x "$tools/bin/hatchling" ] || [ ! -x "$tools/bin/pyproject-build" ]; then
  python3 -m venv --clear "$tools"
  "$tools/bin/pip" install --quiet --disable-pip-version-check build hatchling
fi
for package in client/python integrations/patroni; do
  log=$("$tools/bin/python" -m build --no-isolation --outdir "$dist" "$package" 2>&1) || fail "$log"
done
