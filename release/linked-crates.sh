#!/usr/bin/env bash
# Prints the crates that the released programs are compiled from, as a JSON array of Cargo's package objects.
#
# Cargo.lock and `cargo metadata` also have the crates of tests, of other systems and of unused features. Only `cargo tree`
# selects as a build does.
# shellcheck source=release/common.sh
. "$(dirname "$0")/common.sh"
need jq

linked=$("$cargo" tree --quiet --locked --edges normal --prefix none --format '{p}' \
  --target "$(triple_of amd64)" --target "$(triple_of arm64)" \
  --target "$(static_triple_of amd64)" --target "$(static_triple_of arm64)" \
  --target x86_64-apple-darwin --target aarch64-apple-darwin \
  --package coterie-cli --package coterie-sidecar --package coterie-operator --package coterie-example-worker |
  cut -d ' ' -f 1,2 | sort -u)
"$cargo" metadata --quiet --locked --format-version 1 | jq --arg linked "$linked" '
  ($linked | split("\n")) as $linked | [.packages[] | select("\(.name) v\(.version)" | IN($linked[]))] | sort_by(.name, .version)'
