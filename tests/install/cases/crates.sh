#!/usr/bin/env bash
# Cargo resolves the crates from a registry and from a git URL. The cases `rust` and `cargo-install` also compile them.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"

serve_crates
serve_git
for source in registry git; do
  enter "$source"
  cargo init --quiet --vcs none --name app
  if [ $source = git ]; then documented 'from git' rust; else add_sdk_from_registry; fi
  prints "coterie-proto v$version" cargo tree
done

echo '# The lock files of the programs fit the registry, as a locked install needs.'
cd "$home" || exit
for name in coterie-cli coterie-sidecar; do
  tar -xzf "$dist/$name-$version.crate"
  prints "coterie-core v$version" cargo tree --locked --edges normal,build --manifest-path "$name-$version/Cargo.toml"
done
