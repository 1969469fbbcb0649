#!/usr/bin/env bash
# For each system and architecture, the archive that the installer and krew download.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"

platforms=$(staged_platforms)
[ -e "$dist/coterie-$version-notices.txt" ] || fail 'the notices are missing: make dist-notices'
for platform in $platforms; do
  case $platform in linux-*) staged=$staging/programs ;; *) staged=$staging/macos ;; esac
  empty_directory "$staging/archive"
  cp "$staged/${platform#*-}"/{coterie,coterie-sidecar} LICENSE "$staging/archive"
  cp "$dist/coterie-$version-notices.txt" "$staging/archive/NOTICES"
  pack "$dist/coterie-$version-$platform.tar.gz" "$staging/archive"
done
