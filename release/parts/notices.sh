#!/usr/bin/env bash
# The licence texts of other people's crates, which must accompany the programs.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"

# Some crates ship no text. For those, the heading is all that their package says.
release/linked-crates.sh |
  jq -r '.[] | select(.source) | ["\(.name) \(.version): \([.license, .repository, .authors[]] | map(values) | join("; "))", .manifest_path] | @tsv' |
  while IFS=$'\t' read -r heading manifest; do
    printf '\n======== %s\n\n' "$heading"
    # A crate that wraps a C library has that library's licence further down.
    find "${manifest%/*}" -maxdepth 4 -type f \( -iname 'licen[cs]e*' -o -iname 'copying*' -o -iname 'notice*' \) ! -name '*.rs' -print0 |
      LC_ALL=C sort -z | xargs -0 --no-run-if-empty cat
  done >"$dist/coterie-$version-notices.txt"
