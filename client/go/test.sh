#!/bin/sh
# Checks formatting, runs vet, and tests the Go SDK against a cluster of real processes on this machine.
#
# COTERIE_BIN names the directory with coterie and coterie-sidecar; default: target/debug of this repository, which
# `cargo build --bins` fills. Arguments go to `go test`, for example `-run Lock -v`.
# With COTERIE_TEST_SIDECARS=clients the tests call client sidecars instead of members.
set -eu
cd "$(dirname "$0")"

unformatted=$(gofmt -l .)
if [ -n "$unformatted" ]; then
    printf 'not formatted, run gofmt -w:\n%s\n' "$unformatted" >&2
    exit 1
fi
go vet ./...
go test -race -count=1 "$@" ./...
