#!/usr/bin/env bash
# The image for all built architectures, as one OCI archive. It is the last stage of the Dockerfile, and needs no emulator.
#
# COTERIE_IMAGE_BASE  `host` (default): the C library and CA certificates of this machine, so that no registry is needed
#                     `distroless`: the Dockerfile's base, which the release workflow uses
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"
need buildah

base=${COTERIE_IMAGE_BASE:-host}
[[ $base =~ ^(host|distroless)$ ]] || fail "IMAGE_BASE is '$base'; choose host or distroless"
arches=$(staged_arches)
store=$(mktemp -d)
builder() { private_buildah "$store" "$@"; }
trap 'builder rm --all >/dev/null; builder rmi --all --force >/dev/null; rm -rf "$store"' EXIT

host_base() { # host_base ARCH NAME
  local files=$staging/base compiler loader library container certificates=/etc/ssl/certs/ca-certificates.crt
  [ -e $certificates ] || fail "$certificates is missing: sudo apt-get install ca-certificates"
  empty_directory "$files"
  compiler=$(compiler_of "$1")
  loader=$(LC_ALL=C readelf --program-headers "$staging/programs/$1/coterie-sidecar" | sed -n 's/.*interpreter: \(.*\)\]/\1/p')
  install -D "$("$compiler" -print-file-name="${loader##*/}")" "$files$loader"
  for library in libc.so.6 libm.so.6 libgcc_s.so.1; do
    install -D "$("$compiler" -print-file-name=$library)" "$files/lib/$(machine_of "$1")-linux-gnu/$library"
  done
  install -D -m 644 $certificates "$files$certificates"
  install -d -m 1777 "$files/tmp"
  container=$(builder from --platform "linux/$1" scratch)
  builder copy --quiet "$container" "$files" / >/dev/null
  builder config --os linux --arch "$1" "$container"
  builder commit --quiet --rm --timestamp "$SOURCE_DATE_EPOCH" "$container" "$2" >/dev/null
}

builder manifest create localhost/coterie:all >/dev/null
for arch in $arches; do
  options=()
  if [ "$base" = host ]; then
    host_base "$arch" "localhost/base:$arch"
    options=(--pull-never --build-arg "BASE=localhost/base:$arch")
  fi
  builder build --quiet --isolation chroot --platform "linux/$arch" --timestamp "$SOURCE_DATE_EPOCH" "${options[@]}" \
    --label "org.opencontainers.image.version=$version" --label "org.opencontainers.image.revision=$(git rev-parse HEAD)" \
    --label org.opencontainers.image.licenses=Apache-2.0 \
    --build-context "binaries=$staging/programs/$arch" --manifest localhost/coterie:all --file Dockerfile "$staging/programs/$arch" >/dev/null
done
rm -f "$dist/coterie-$version-image.tar"
builder manifest push --quiet --all --format oci localhost/coterie:all "oci-archive:$dist/coterie-$version-image.tar:$version"
