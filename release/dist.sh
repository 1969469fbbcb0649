#!/usr/bin/env bash
# Builds the files of a release from the working tree. It publishes nothing. docs/releasing.md describes the result.
#
#   release/dist.sh [PART…]    default: every part, in the order below, after removing the earlier files
#
# COTERIE_VERSION     fail unless the tree has this version
# COTERIE_DIST        the directory of the result (default target/dist)
# COTERIE_PUBLISH_URL where that directory will be served (default: nowhere)
# COTERIE_PUBLISH_REGISTRY  where the image will be pushed, for the chart's default
# The parts `macos`, `programs` and `image` have further settings.
# shellcheck source=release/common.sh
. "$(dirname "$0")/common.sh"

# The parts that need only sources come first, so that a missing tool shows before the long build.
parts=(chart python go java typescript crates installer macos programs notices sbom archives image krew checksums)

[ "${COTERIE_VERSION:-$version}" = "$version" ] ||
  fail "the tree has version $version, not $COTERIE_VERSION: run 'make version VERSION=$COTERIE_VERSION', and commit"
release/version.sh --check
for part in "$@"; do [[ " ${parts[*]} " = *" $part "* ]] || fail "there is no part '$part'; choose from: ${parts[*]}"; done

mkdir -p "$dist" "$staging"
if [ $# = 0 ]; then
  need buildah
  need readelf binutils
  rm -f "$dist"/{coterie*,install.sh,SHA256SUMS}
  set -- "${parts[@]}"
fi
# A single part would package the programs of the earlier version, or list its archive for the installer.
stale=$(find "$dist" -maxdepth 1 -name 'coterie[-_]*' ! -name "*-${version}[-.]*" -print -quit)
[ -z "$stale" ] || fail "$stale is not of version $version: make dist"
for part in "$@"; do
  began=$SECONDS
  "release/parts/$part.sh"
  say "$part took $((SECONDS - began)) s"
done
(cd "$dist" && find . -maxdepth 1 -type f -printf '%10s  %P\n' | LC_ALL=C sort -k 2)
[ -e "$dist/coterie-$version-darwin-arm64.tar.gz" ] || say 'left out: the programs for macOS, which need COTERIE_MACOS'
[ -e "$dist/coterie.yaml" ] || say 'left out: the krew manifest, which needs COTERIE_PUBLISH_URL'
say "the files are in $dist"
