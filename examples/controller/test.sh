#!/bin/sh
# Checks formatting, runs vet, and tests the example against a real sidecar. Arguments go to `go test`.
set -eu
cd "$(dirname "$0")"
export COTERIE_SIDECAR="${COTERIE_SIDECAR:-$PWD/../../target/debug/coterie-sidecar}"
# As for the image, so that the Kubernetes libraries are compiled only once.
export CGO_ENABLED=0

unformatted=$(gofmt -l .)
if [ -n "$unformatted" ]; then
    printf 'not formatted, run gofmt -w:\n%s\n' "$unformatted" >&2
    exit 1
fi
go vet ./...
go test -count=1 -timeout=2m "$@" ./...
