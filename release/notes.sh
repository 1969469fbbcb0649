#!/usr/bin/env bash
# Prints the notes of a release: the section of CHANGELOG.md for the version in Cargo.toml.
#
#   release/notes.sh URL    URL serves the repository's files, because a relative link does not work in release notes
# shellcheck source=release/common.sh
. "$(dirname "$0")/common.sh"

[ $# = 1 ] || fail "give the URL of the repository's files, such as https://github.com/OWNER/REPOSITORY/blob/v$version"
notes=$(awk -v heading="## $version" '/^## / { inside = ($0 == heading); next } inside' CHANGELOG.md)
[ -n "$notes" ] || fail "CHANGELOG.md has no section '## $version': give that heading to the section 'Unreleased'"
sed -E "s|\]\(#|](CHANGELOG.md#|g; s|\]\(([^):]+)\)|]($1/\1)|g" <<<"$notes"
