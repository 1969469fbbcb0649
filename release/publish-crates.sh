#!/usr/bin/env bash
# Publishes the crates that crates.io lacks at this version, so it can be run again after a failure.
# `cargo publish --workspace` uploads nothing if one of its crates is already there.
# shellcheck source=release/common.sh
. "$(dirname "$0")/common.sh"

names=$(published_crates)
packages=()
for name in $names; do
  # Inside the workspace, Cargo might describe the member.
  if (cd / && "$cargo" info --quiet --registry crates-io "$name@$version" >/dev/null 2>&1); then
    say "$name $version is already published"
  else
    packages+=(--package "$name")
  fi
done
# `make test-install` has compiled these packages.
[ ${#packages[@]} = 0 ] || "$cargo" publish --locked --no-verify "${packages[@]}"
