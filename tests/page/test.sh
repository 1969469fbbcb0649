#!/usr/bin/env bash
# Tests the sidecar's status page in Chromium, against real sidecars: ./test.sh [pytest arguments]
# COTERIE_BIN: the directory of `coterie` and `coterie-sidecar`. Default: target/debug of this repository.
# CHROMIUM: the browser. Default: `chromium` in PATH.
# UPDATE=1 also rewrites the pictures in docs/images, and needs pngquant.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

CHROMIUM=$(command -v "${CHROMIUM:-chromium}") || { echo 'Chromium is missing: sudo apt-get install chromium' >&2; exit 1; }
cache=$(realpath -m ../../target/page)
if ! cmp --silent requirements.txt "$cache/installed.txt"; then
  python3 -m venv --clear "$cache/venv"
  "$cache/venv/bin/pip" install --quiet --disable-pip-version-check --requirement requirements.txt
  cp requirements.txt "$cache/installed.txt"
fi
export CHROMIUM PYTHONDONTWRITEBYTECODE=1
"$cache/venv/bin/ruff" check --quiet --no-cache --config ../../client/python/pyproject.toml .
"$cache/venv/bin/python" -m pytest -p no:cacheprovider -o "pythonpath=../../client/python/tests" "$@"
if [ -n "${UPDATE:-}" ]; then
  for name in healthy quorum-lost; do pngquant --force --nofs --strip --output "../../docs/images/page-$name.png" 128 "$cache/$name.png"; done
fi
