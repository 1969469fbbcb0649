#!/usr/bin/env bash
# Prints the directory of `prometheus`: COTERIE_PROMETHEUS, or else conda-forge's, which it installs once.
# Debian's build cannot discover Kubernetes pods.
set -euo pipefail

VERSION=2.34.0

[ -z "${COTERIE_PROMETHEUS:-}" ] || { realpath "$COTERIE_PROMETHEUS"; exit; }
prefix=${XDG_CACHE_HOME:-$HOME/.cache}/coterie-prometheus/$VERSION
if [ ! -x "$prefix/bin/prometheus" ]; then
  command -v micromamba >/dev/null || {
    echo 'Prometheus is missing: install micromamba, or set COTERIE_PROMETHEUS to an unpacked https://prometheus.io/download' >&2
    exit 1
  }
  micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge "prometheus=$VERSION" >&2
fi
echo "$prefix/bin"
