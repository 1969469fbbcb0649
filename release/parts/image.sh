#!/usr/bin/env bash
# The image for all built architectures, as one OCI archive. It is the last stage of the Dockerfile, and needs no emulator.
#
# COTERIE_IMAGE_BASE  `host` (default): the C library and Mozilla's CA certificates from this machine, so that no registry is needed
#                     `distroless`: the Dockerfile's base, which the release workflow uses
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"
need buildah

base=${COTERIE_IMAGE_BASE:-host}
[[ $base =~ ^(host|distroless)$ ]] || fail "IMAGE_BASE is '$base'; choose host or distroless"
arches=$(staged_arches)
[ -e "$dist/coterie-$version-notices.txt" ] || fail 'the notices are missing: make dist-notices'
store=$(mktemp -d)
builder() { private_buildah "$store" "$@"; }
trap 'builder rm --all >/dev/null; builder rmi --all --force >/dev/null; rm -rf "$store"' EXIT

host_files() { # host_files ARCH DIRECTORY
  local files=$2 compiler loader library package
  # The machine's own bundle may trust private authorities.
  local certificates=(/usr/share/ca-certificates/mozilla/*.crt)
  [ -e "${certificates[0]}" ] || fail "${certificates[0]} is missing: sudo apt-get install ca-certificates"
  compiler=$(compiler_of "$1")
  loader=$(LC_ALL=C readelf --program-headers "$staging/programs/$1/coterie-sidecar" | sed -n 's/.*interpreter: \(.*\)\]/\1/p')
  install -D "$("$compiler" -print-file-name="${loader##*/}")" "$files$loader"
  for library in libc.so.6 libm.so.6 libgcc_s.so.1; do
    install -D "$("$compiler" -print-file-name=$library)" "$files/lib/$(machine_of "$1")-linux-gnu/$library"
  done
  awk 1 "${certificates[@]}" | install -D -m 644 /dev/stdin "$files/etc/ssl/certs/ca-certificates.crt"
  for package in libc6 libgcc-s1 ca-certificates; do
    install -D -m 644 "/usr/share/doc/$package/copyright" "$files/usr/share/doc/$package/copyright"
  done
  install -d -m 1777 "$files/tmp"
}

build_base() { # build_base ARCH NAME: the chosen base, with the licences of the programs
  local files=$staging/base parent=scratch container
  empty_directory "$files"
  if [ "$base" = host ]; then host_files "$1" "$files"; else parent=$(sed -n 's/^ARG BASE=//p' Dockerfile); fi
  install -D -m 644 LICENSE "$files/licenses/LICENSE"
  install -m 644 "$dist/coterie-$version-notices.txt" "$files/licenses/NOTICES"
  container=$(builder from --quiet --platform "linux/$1" "$parent")
  builder copy --quiet "$container" "$files" / >/dev/null
  builder config --os linux --arch "$1" "$container"
  builder commit --quiet --rm --timestamp "$SOURCE_DATE_EPOCH" "$container" "$2" >/dev/null
}

builder manifest create localhost/coterie:all >/dev/null
for arch in $arches; do
  build_base "$arch" "localhost/base:$arch"
  builder build --quiet --isolation chroot --platform "linux/$arch" --timestamp "$SOURCE_DATE_EPOCH" \
    --pull-never --build-arg "BASE=localhost/base:$arch" \
    --label "org.opencontainers.image.version=$version" --label "org.opencontainers.image.revision=$(git rev-parse HEAD)" \
    --label org.opencontainers.image.licenses=Apache-2.0 \
    --build-context "binaries=$staging/programs/$arch" --manifest localhost/coterie:all --file Dockerfile "$staging/programs/$arch" >/dev/null
done
rm -f "$dist/coterie-$version-image.tar"
builder manifest push --quiet --all --format oci localhost/coterie:all "oci-archive:$dist/coterie-$version-image.tar:$version"
