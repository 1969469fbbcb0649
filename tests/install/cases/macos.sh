#!/usr/bin/env bash
# The archives for macOS, and the installer on a stand-in for a Mac: its `uname`, bash as `sh`, BSD's tar, and `shasum`.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"
need bsdtar libarchive-tools
need shasum perl

echo '# A release takes only programs for macOS of its version, and says when it has none.'
take() { COTERIE_MACOS=$1 COTERIE_DIST=$home/taken "$root/release/parts/macos.sh"; }
prints 'macOS: SKIPPED' take ''
mkdir -p built/{amd64,arm64}
printf '\xcf\xfa\xed\xfe\x07\0\0\x01' | tee built/{amd64,arm64}/{coterie,coterie-sidecar} >/dev/null
echo 0.0.1 >built/version
refuses "has no programs of version $version" take "$home/built"
echo "$version" >built/version
refuses 'arm64/coterie is not a program for macOS on arm64' take "$home/built"
printf '\xcf\xfa\xed\xfe\x0c\0\0\x01' | tee built/arm64/{coterie,coterie-sidecar} >/dev/null
take "$home/built"
[ -x taken.staging/macos/arm64/coterie-sidecar ] || fail 'the sidecar is not executable'

mkdir mac
for tool in cat curl grep gzip head mkdir mktemp mv rm sed shasum; do ln -s "$(command -v $tool)" mac; done
ln -s "$(command -v bsdtar)" mac/tar
ln -s "$BASH" mac/sh
# shellcheck disable=SC2016
printf '#!/bin/sh\nif [ "$1" = -s ]; then echo Darwin; else echo "$MACHINE"; fi\n' >mac/uname
chmod +x mac/uname
install_on() { MACHINE=$1 PATH=$home/mac BASH_COMPAT=3.2 COTERIE_INSTALL_DIR=$home/bin sh <"$dist/install.sh"; }

echo '# Each processor gets its own programs.'
serve_stand_in_release
for arch in amd64 arm64; do
  prints 'add that directory to your PATH' install_on "${arch/amd64/x86_64}"
  for program in coterie coterie-sidecar; do prints "$program for darwin-$arch" "bin/$program"; done
done

echo '# A damaged archive, and a release without macOS, are refused.'
archive=coterie-$version-darwin-arm64.tar.gz
echo damage >>"served/$archive"
refuses "the checksum of $archive differs" install_on arm64
sed -i /darwin/d served/SHA256SUMS
refuses 'lists no programs for darwin-arm64' install_on arm64
refuses 'this is Darwin on ppc' install_on ppc
