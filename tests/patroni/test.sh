#!/usr/bin/env bash
# Tests Patroni on Coterie: ./test.sh [--short] [--seed N] [pytest arguments]
# The logs and histories are in target/test-patroni/logs.
# COTERIE_BIN: the directory of `coterie` and `coterie-sidecar`. Default: target/debug of this repository.
# COTERIE_SIDECAR: another sidecar for the tests with PostgreSQL, such as target/release/coterie-sidecar.
# COTERIE_ETCD: the etcd to compare with. Default: the one in PATH, else that of `make bench`. `--short` needs none.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")"

module=../../integrations/patroni
./python.sh -m ruff check --no-cache --quiet . $module
./python.sh -m ruff format --no-cache --quiet --diff . $module
./python.sh -m mypy $module/src
exec ./python.sh -m pytest "$@"
