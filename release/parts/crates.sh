#!/usr/bin/env bash
# Every crate without `publish = false`, as `cargo publish` uploads it. `make test-install` compiles them.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"

names=$(published_crates)
packages=()
for name in $names; do packages+=(--package "$name"); done
"$cargo" package --quiet --locked --no-verify --allow-dirty --target-dir "$staging/crates" "${packages[@]}"
for name in $names; do cp "$staging/crates/package/$name-$version.crate" "$dist"; done
