#!/usr/bin/env bash
# Builds the image of examples/controller, and prints its path as a docker-archive.
#
# COTERIE_E2E_DIR  where the archive is kept (default target/e2e)
set -euo pipefail
# The image's user does not own the program.
umask 022

root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(realpath -m "${COTERIE_E2E_DIR:-${CARGO_TARGET_DIR:-$root/target}/e2e}")

say() { printf 'controller: %s\n' "$*" >&2; }
# shellcheck source=tests/e2e/builder.sh
. "$root/tests/e2e/builder.sh"
command -v go >/dev/null || { say 'Go is missing: https://go.dev/dl'; exit 1; }

cd "$root/examples/controller"
install -D Dockerfile "$dir/controller/Dockerfile"
CGO_ENABLED=0 go build -ldflags '-s -w' -o "$dir/controller/controller"
build_archive "$dir/controller" localhost/coterie-controller:dev "$dir/controller.tar"
echo "$dir/controller.tar"
