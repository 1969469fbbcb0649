#!/usr/bin/env bash
# The Go SDK as the files of a module proxy: https://go.dev/ref/mod#goproxy-protocol
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"
need zip

module=$(sed -n 's/^module //p' client/go/go.mod)
sources=$staging/go/sources versions=$staging/go/proxy/$module/@v
empty_directory "$staging/go"
mkdir -p "$sources/$module@v$version" "$versions"

# The files are those that Go takes from the tag, including the repository's licence, so go.sum gets the same hash.
(cd client/go && git ls-files -z | xargs -0 cp --parents --target-directory "$sources/$module@v$version")
cp LICENSE "$sources/$module@v$version"
find "$sources" -exec touch --date "@$SOURCE_DATE_EPOCH" {} +
(cd "$sources" && find . -type f -printf '%P\n' | LC_ALL=C sort | TZ=UTC zip --quiet -X "$versions/v$version.zip" -@)

cp client/go/go.mod "$versions/v$version.mod"
printf '{"Version":"v%s","Time":"%s"}\n' "$version" "$(date --utc --date "@$SOURCE_DATE_EPOCH" +%FT%TZ)" >"$versions/v$version.info"
echo "v$version" >"$versions/list"
pack "$dist/coterie-$version-goproxy.tar.gz" "$staging/go/proxy"
