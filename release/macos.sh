#!/bin/sh
# Builds `coterie` and `coterie-sidecar` for macOS on arm64 and x86-64, into target/macos. It runs on a Mac, because `coterie`
# links Apple's frameworks to verify certificates. `make dist` on Linux takes the result from COTERIE_MACOS.
#
# It does not use common.sh, which needs a newer bash than macOS has, and GNU's tools.
set -eu
cd "$(dirname "$0")/.."
# shellcheck source=release/settings.sh
. release/settings.sh

fail() { printf 'macos: %s\n' "$*" >&2; exit 1; }
[ "$(uname -s)" = Darwin ] || fail 'run this on a Mac'
target=${CARGO_TARGET_DIR:-target}
result=$target/macos
export MACOSX_DEPLOYMENT_TARGET="$macos.0"

build() { # build ARCH TRIPLE
  [ -d "$(rustc --print target-libdir --target "$2")" ] || fail "the toolchain for $1 is missing: rustup target add $2"
  mkdir -p "$result/$1"
  # One at a time, so that the sidecar's dependencies get no features of the command line.
  for package in coterie-cli coterie-sidecar; do "${CARGO:-cargo}" build --release --locked --target "$2" --package $package; done

  for program in coterie coterie-sidecar; do
    cp "$target/$2/release/$program" "$result/$1"
    libraries=$(otool -L "$result/$1/$program")
    foreign=$(printf '%s\n' "$libraries" | awk 'NR > 1 && $1 !~ "^/(usr/lib|System/Library)/" { print $1 }')
    [ -z "$foreign" ] || fail "$program needs libraries that are not part of macOS: $foreign"
  done
}

rm -rf "$result"
build arm64 aarch64-apple-darwin
build amd64 x86_64-apple-darwin
# Linux cannot ask these programs for their version.
echo "$version" >"$result/version"
echo "macos: the programs are in $result" >&2
