#!/usr/bin/env bash
# The Python SDK's sdist, and the wheel that is built from it.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"
need_venv

tools=$staging/python
if [ ! -x "$tools/bin/hatchling" ] || [ ! -x "$tools/bin/pyproject-build" ]; then
  python3 -m venv --clear "$tools"
  "$tools/bin/pip" install --quiet --disable-pip-version-check build hatchling
fi
log=$("$tools/bin/python" -m build --no-isolation --outdir "$dist" client/python 2>&1) || fail "$log"
