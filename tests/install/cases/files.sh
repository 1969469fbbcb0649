#!/usr/bin/env bash
# The checksums cover every file, every package has its licence, and the SBOM lists what is linked.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"

(cd "$dist" && sha256sum --check --strict SHA256SUMS)
diff <(cut -c 67- "$dist/SHA256SUMS" | sort) <(find "$dist" -type f ! -name SHA256SUMS -printf '%P\n' | sort)

has_licence() { # has_licence ARCHIVE
  local copy
  empty_directory unpacked
  case $1 in *.whl | *.zip | *.jar) python3 -m zipfile --extract "$1" unpacked ;; *) tar -xzf "$1" -C unpacked ;; esac
  copy=$(find unpacked -type f -name LICENSE -print -quit)
  cmp "${copy:-/dev/null}" "$root/LICENSE" || fail "$1 lacks the licence"
}
mapfile -t archives < <(find "$dist" -name '*-a??64.tar.gz')
tar -xzf "$dist/coterie-$version-goproxy.tar.gz"
tar -xzf "$dist/coterie-$version-maven.tar.gz"
for package in "$dist"/*.{whl,crate,tgz} "${archives[@]}" "$dist"/coterie{,_patroni}-"$version.tar.gz" coterie.dev/client/go/@v/*.zip \
  dev/coterie/*/*/*.jar; do
  has_licence "$package"
done

jq -e '[.components[].name] | contains(["openraft", "kube", "comfy-table", "musl"]) and all(. != "proptest")' "$dist/coterie-$version.cdx.json"
jq -e '.components | all(.licenses)' "$dist/coterie-$version.cdx.json"
notices=$dist/coterie-$version-notices.txt
for name in ring musl security-framework; do grep -m 1 "^======== $name " "$notices"; done
awk '/^======== / && previous ~ /^======== / { print "no text: " previous; exit 1 } NF { previous = $0 }' "$notices"

# Only a release with a URL has a krew manifest.
[ -e "$dist/coterie.yaml" ] || exit 0
for archive in "${archives[@]}"; do
  grep -A 1 "uri: .*/${archive##*/}$" "$dist/coterie.yaml" | grep "$(sha256sum <"$archive" | cut -d ' ' -f 1)"
done
