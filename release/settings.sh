# shellcheck shell=sh disable=SC2034
# What a release is called, where it is published, and what it needs. Sourced from the root of the repository.

version=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"$/\1/p' Cargo.toml)

# Where the release is published: the URL of the directory with its files, and the registry of its image. Neither has a
# default, because the project holds no such place, and whoever took the name could serve programs to its users.
base_url=${COTERIE_PUBLISH_URL:-}
base_url=${base_url%/}
publish_registry=${COTERIE_PUBLISH_REGISTRY:-}
publish_registry=${publish_registry%/}

# The default image of the chart in the working tree, and that of the released chart.
image=$(sed -n '/^image:/,/^$/s/^  repository: //p' charts/coterie/values.yaml)
if [ -n "$publish_registry" ]; then released_image=$publish_registry/coterie; else released_image=$image; fi

# The oldest glibc that runs the programs. It is the newest symbol version that a build on Debian 12 uses:
# the unwinder of linker.sh calls `_dl_find_object`.
glibc=2.35
# The oldest macOS that the programs are built for. It is the first one for arm64.
macos=11
