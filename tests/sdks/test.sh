#!/usr/bin/env bash
# Runs the scenarios of all SDKs, against a cluster that they start: ./test.sh [options] [pytest arguments]
#   --language=NAME    go, java, python, rust or typescript. May be repeated. Default: all.
#   --sidecars=KIND    the sidecars that the SDKs call, members or clients. May be repeated. Default: both.
# COTERIE_BIN: the directory of `coterie`, `coterie-sidecar` and `coterie-sdk-driver`. Default: target/debug.
set -euo pipefail
COTERIE_BIN=$(realpath -m "${COTERIE_BIN:-$(dirname "${BASH_SOURCE[0]}")/../../target/debug}")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

# The Python SDK's script creates the environment that both share.
client/python/test.sh --version >/dev/null
export COTERIE_BIN PYTHONPYCACHEPREFIX=$PWD/target/python/pycache
python=$PWD/target/python/venv/bin/python
cd tests/sdks
exec "$python" -m pytest "$@"
