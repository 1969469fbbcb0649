#!/usr/bin/env bash
# The one-line installer, and what it does with a broken download.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"

serve_files "$dist"
export HOME=$home/user
documented 'one line'
[ "$(command -v coterie)" = "$HOME/.local/bin/coterie" ] || fail "the PATH has $(command -v coterie)"
elects_with coterie
prints 'each leader had a higher term' timeout 120 coterie demo

echo '# It replaces programs that are running.'
documented 'one line'
[ "$(ls -A "$HOME/.local/bin")" = $'coterie\ncoterie-sidecar' ] || fail "it left other files: $(ls -A "$HOME/.local/bin")"

echo '# Without COTERIE_BASE_URL, it downloads from the base URL that it was built with.'
mkdir stamped
COTERIE_PUBLISH_URL=$COTERIE_BASE_URL COTERIE_DIST=$home/stamped "$root/release/parts/installer.sh"
prints 'add that directory to your PATH' env -u COTERIE_BASE_URL COTERIE_INSTALL_DIR='other dir' sh stamped/install.sh
prints "coterie $version" 'other dir/coterie' --version

echo '# Built without one, it downloads from nowhere.'
mkdir unstamped
COTERIE_DIST=$home/unstamped "$root/release/parts/installer.sh"
refuses 'set COTERIE_BASE_URL' env -u COTERIE_BASE_URL sh unstamped/install.sh

echo '# It gives no advice about a PATH that reaches the programs through a link.'
ln -s 'other dir' link
output=$(PATH=$home/link:$PATH COTERIE_INSTALL_DIR='other dir/' sh "$dist/install.sh" 2>&1) || fail "$output"
[[ $output != *PATH* ]] || fail "it printed: $output"

export COTERIE_INSTALL_DIR=$home/untouched
echo '# A script that is cut short does nothing.'
size=$(wc -c <"$dist/install.sh")
for length in $(seq 1 97 "$size") $((size - 2)); do
  head -c "$length" "$dist/install.sh" | sh 2>/dev/null || true
  [ ! -e untouched ] || fail "the first $length bytes of the installer had an effect"
done

echo '# A broken release leaves the installed programs alone.'
mkdir untouched broken
echo earlier >untouched/coterie
archive=coterie-$version-linux-$host_arch.tar.gz
serve_files broken
fails_cleanly() {
  refuses "$1" sh "$dist/install.sh"
  [[ $(ls -A untouched) = coterie && $(<untouched/coterie) = earlier ]] || fail "it changed the directory: $(ls -A untouched)"
}
fails_cleanly "cannot download $COTERIE_BASE_URL/SHA256SUMS"
echo '<html>Sign in to use this network</html>' >broken/SHA256SUMS
fails_cleanly "lists no programs for linux-$host_arch"
cp "$dist/SHA256SUMS" broken
fails_cleanly "cannot download $COTERIE_BASE_URL/$archive"
head -c 100000 "$dist/$archive" >"broken/$archive"
fails_cleanly "the checksum of $archive differs"
printf '#!/bin/sh\nexit 1\n' | tee coterie >coterie-sidecar
chmod +x coterie coterie-sidecar
tar -czf "broken/$archive" coterie coterie-sidecar
(cd broken && sha256sum "$archive" >SHA256SUMS)
fails_cleanly "needs glibc $glibc or newer"
COTERIE_INSTALL_DIR=$home/coterie/bin refuses 'cannot write to' sh "$dist/install.sh"
COTERIE_INSTALL_DIR=\~/bin refuses 'no shell has expanded' sh "$dist/install.sh"
