#!/bin/sh
# Installs `coterie` and `coterie-sidecar` from a release, after verifying the checksum of their archive.
#
#   curl -fsSL "$COTERIE_BASE_URL/install.sh" | sh
#
# COTERIE_BASE_URL     the URL of the directory with the release's files (default: where it was published, if anywhere)
# COTERIE_INSTALL_DIR  where the programs go (default: ~/.local/bin)
#
# It needs no root, and changes no other file. Everything is inside one pair of braces, so a shell runs nothing of a script
# whose download was cut short.
{
set -eu

# `make dist` fills these in.
default_base_url=
glibc=
macos=

say() { printf 'coterie: %s\n' "$*" >&2; }
fail() { say "$@"; exit 1; }
has() { command -v "$1" >/dev/null 2>&1; }
sha256() { if has sha256sum; then sha256sum "$1"; else shasum -a 256 "$1"; fi; }

download() { # download FILE
  if has curl; then
    # A redirect must not lead from https to http.
    case $base_url in http://*) redirects=http,https ;; *) redirects=https ;; esac
    curl --fail --silent --show-error --location --proto-redir "=$redirects" --connect-timeout 30 --speed-limit 1 --speed-time 60 \
      --output "$downloads/$1" "$base_url/$1"
  else
    wget -q -t 3 -T 60 -O "$downloads/$1" "$base_url/$1"
  fi || fail "cannot download $base_url/$1. Check the network and COTERIE_BASE_URL. Nothing was installed."
}

base_url=${COTERIE_BASE_URL:-$default_base_url}
base_url=${base_url%/}
[ -n "$base_url" ] || fail 'set COTERIE_BASE_URL to the URL of the directory with the files of a release'
[ -n "${COTERIE_INSTALL_DIR:-${HOME:-}}" ] || fail 'HOME is not set: set COTERIE_INSTALL_DIR to the directory for the programs'
directory=${COTERIE_INSTALL_DIR:-$HOME/.local/bin}
case $directory in
  /*) ;;
  \~*) fail "COTERIE_INSTALL_DIR is '$directory', and no shell has expanded its ~: write \$HOME instead" ;;
  *) directory=$PWD/$directory ;;
esac

case $(uname -s)/$(uname -m) in
  Linux/x86_64) platform=linux-amd64 ;;
  Linux/aarch64 | Linux/arm64) platform=linux-arm64 ;;
  Darwin/x86_64) platform=darwin-amd64 ;;
  Darwin/arm64) platform=darwin-arm64 ;;
  *) fail "there are programs only for Linux and macOS on x86-64 and arm64, and this is $(uname -s) on $(uname -m)" ;;
esac
case $platform in
  linux-*) requirement="The sidecar needs glibc $glibc or newer; without it, use the image or build from source." ;;
  *) requirement="It needs macOS $macos or newer." ;;
esac
has curl || has wget || fail 'curl or wget is missing: install one of them'
has sha256sum || has shasum || fail 'sha256sum or shasum is missing: install one of them'
for tool in tar gzip; do has $tool || fail "$tool is missing: install it with your package manager"; done

for program in coterie coterie-sidecar; do
  [ ! -d "$directory/$program" ] || fail "$directory/$program is a directory: remove it, or set COTERIE_INSTALL_DIR"
done
# Inside the target directory, a rename replaces a program in one step, also a running one. And /tmp may forbid execution.
{ mkdir -p "$directory" && downloads=$(mktemp -d "$directory/.coterie-install.XXXXXX"); } 2>/dev/null ||
  fail "cannot write to $directory: set COTERIE_INSTALL_DIR to a directory of yours"
trap 'rm -rf "$downloads"' EXIT
trap 'exit 1' HUP INT TERM

download SHA256SUMS
line=$(grep -E "^[0-9a-f]{64}  coterie-[0-9.]+-$platform\\.tar\\.gz\$" "$downloads/SHA256SUMS" | head -n 1)
[ -n "$line" ] || fail "$base_url/SHA256SUMS lists no programs for $platform. Nothing was installed."
archive=${line##* }

say "downloading $base_url/$archive"
download "$archive"
[ "$(cd "$downloads" && sha256 "$archive")" = "$line" ] ||
  fail "the checksum of $archive differs from the one in SHA256SUMS: the download is incomplete or altered. Nothing was installed."
tar -xzof "$downloads/$archive" -C "$downloads" coterie coterie-sidecar ||
  fail "cannot unpack $archive: check the free space in $directory. Nothing was installed."

for program in coterie-sidecar coterie; do
  installed=$("$downloads/$program" --version) ||
    fail "$program does not run here. $requirement Nothing was installed."
done
mv -f "$downloads/coterie-sidecar" "$downloads/coterie" "$directory"

say "installed $installed and its sidecar in $directory"
# Files are compared, because the PATH may reach the directory through a link, or spell it with other slashes.
found=$(command -v coterie) || found=
# shellcheck disable=SC3013 # dash and BusyBox have -ef.
if ! [ "$found" -ef "$directory/coterie" ]; then
  # It stands outside of `$( )`, which the bash 3.2 of macOS ends by counting quotes.
  escape='s/["$`\\]/\\&/g'
  say "add that directory to your PATH: export PATH=\"$(printf %s "$directory" | sed "$escape"):\$PATH\""
  [ -z "$found" ] || say "until then, your shell runs another coterie: $found"
fi
say 'start a local cluster: coterie up'
}
