#!/usr/bin/env bash
# For each architecture, the archive that the installer and krew download.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"

arches=$(staged_arches)
[ -e "$dist/coterie-$version-notices.txt" ] || fail 'the notices are missing: make dist-notices'
for arch in $arches; do
  empty_directory "$staging/archive"
  cp "$staging/programs/$arch"/{coterie,coterie-sidecar} LICENSE "$staging/archive"
  cp "$dist/coterie-$version-notices.txt" "$staging/archive/NOTICES"
  pack "$dist/coterie-$version-linux-$arch.tar.gz" "$staging/archive"
done
