#!/usr/bin/env bash
# Takes over the programs for macOS, which Linux cannot link.
#
# COTERIE_MACOS  the directory that release/macos.sh has built on a Mac. Without it, the release has no programs for macOS.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"

empty_directory "$staging/macos"
if [ -z "${COTERIE_MACOS:-}" ]; then
  say 'macOS: SKIPPED, its programs need a Mac: run release/macos.sh on one, and set COTERIE_MACOS. The release workflow builds them.'
  exit
fi
[ "$(cat "$COTERIE_MACOS/version" 2>/dev/null)" = "$version" ] ||
  fail "$COTERIE_MACOS has no programs of version $version: run release/macos.sh on a Mac, and copy its target/macos"

# A Mach-O file begins with its magic number and the type of its processor.
declare -A headers=([amd64]=cffaedfe07000001 [arm64]=cffaedfe0c000001)
for file in {amd64,arm64}/{coterie,coterie-sidecar}; do
  header=$(od -An -tx1 -N8 "$COTERIE_MACOS/$file" | tr -d ' ')
  [ "$header" = "${headers[${file%/*}]}" ] || fail "$COTERIE_MACOS/$file is not a program for macOS on ${file%/*}"
  # A workflow's artifact loses its modes.
  install -D -m 755 "$COTERIE_MACOS/$file" "$staging/macos/$file"
done
