#!/usr/bin/env bash
# The software bill of materials, in CycloneDX: every crate of the programs, and the C library in `coterie`, with their licences.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"

release/linked-crates.sh | jq --arg version "$version" '{
  bomFormat: "CycloneDX",
  specVersion: "1.5",
  version: 1,
  metadata: {
    timestamp: (env.SOURCE_DATE_EPOCH | tonumber | todate),
    component: {type: "application", name: "coterie", version: $version, licenses: [{expression: "Apache-2.0"}]}
  },
  components: (map(
    {type: "library", name, version}
    # Old crates write "MIT/Apache-2.0".
    + if .license then {licenses: [{expression: (.license | gsub(" */ *"; " OR "))}]} else {} end
    # A crate of this repository may have the name of another on crates.io, so it gets no package URL.
    + if .source then {purl: "pkg:cargo/\(.name)@\(.version | @uri)"} else {} end
  ) + [{type: "library", name: "musl", licenses: [{expression: "MIT"}]}])
}' >"$dist/coterie-$version.cdx.json"
