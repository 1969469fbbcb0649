#!/usr/bin/env bash
# Checks that what users wrote for a released commit works with this tree: run.sh COMMIT [pytest arguments]
# `make test-released` builds the programs first.
# COTERIE_BIN: the directory of `coterie`, `coterie-sidecar` and `coterie-operator`. Default: target/debug.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

commit=${1:?usage: run.sh COMMIT [pytest arguments]}
shift
rm -rf target/test-released/tree
tests/released/extract.sh "$commit" target/test-released/tree

PATH=$PATH:$(tests/kube/kube.sh bin)
command -v helm >/dev/null || { echo 'helm is missing: install it, or run tests/kube/kube.sh build' >&2; exit 1; }

tests/python.sh released lint
tests/python.sh released ruff check --quiet --no-cache --config client/python/pyproject.toml tests/conformance/formats
exec tests/python.sh released pytest --quiet "$@"
