#!/usr/bin/env bash
# The checksums of all other files. The release workflow signs this file.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"

cd "$dist" || exit
export LC_ALL=C
shopt -s nullglob
sha256sum -- coterie* install.sh >SHA256SUMS
