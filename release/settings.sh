# shellcheck shell=bash disable=SC2034
# What a release is called, where it is published, and what it needs. Sourced from the root of the repository.

version=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"$/\1/p' Cargo.toml)

# The URL of the directory with this release's files. The installer and the krew manifest get it from here.
base_url=${COTERIE_PUBLISH_URL:-https://github.com/coterie-dev/coterie/releases/download/v$version}
base_url=${base_url%/}

# The chart names its default image. The chart itself goes to `charts/` in the same registry.
image=$(sed -n '/^image:/,/^$/s/^  repository: //p' charts/coterie/values.yaml)
registry=${image%/*}

# The oldest glibc that runs the programs. It is the newest symbol version that a build on Debian 12 uses:
# the unwinder of linker.sh calls `_dl_find_object`.
glibc=2.35
