#!/usr/bin/env bash
# The licence texts of other people's code, which must accompany the programs.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"

heading() { printf '\n======== %s\n\n' "$1"; }

crate() { # crate HEADING LICENCE DIRECTORY
  local texts
  heading "$1"
  # A crate that wraps a C library has that library's licence further down.
  mapfile -d '' texts < <(find "$3" -maxdepth 4 -type f \( -iname 'licen[cs]e*' -o -iname 'copying*' -o -iname 'notice*' \) \
    ! -name '*.rs' -print0 | LC_ALL=C sort -z)
  if [ ${#texts[@]} != 0 ]; then cat "${texts[@]}"; return; fi
  case $2 in
    *AND*) fail "$1 ships no licence text, and needs several: add them to $0" ;;
    *Apache-2.0*) echo 'The crate ships no licence text. It is used under the Apache License 2.0, at the end of this file.' ;;
    MIT) echo 'The crate ships no licence text. Its authors hold the copyright, under the MIT License at the end of this file.' ;;
    *) fail "$1 ships no licence text: add one to $0" ;;
  esac
}

rust_licences=$("${RUSTC:-rustc}" --print sysroot)/share/doc/rust/licenses
[ -e "$rust_licences/MIT.txt" ] || fail "$rust_licences/MIT.txt is missing: build with a toolchain of rustup"
musl_licence=/usr/share/doc/musl/copyright
[ -e $musl_licence ] || fail "$musl_licence is missing: sudo apt-get install musl"
crates=$(release/linked-crates.sh | jq -r '.[] | select(.source) |
  ["\(.name) \(.version): \([.license, .repository, .authors[]] | map(values) | join("; "))", .license // "none", .manifest_path] | @tsv')
{
  echo "Coterie's programs contain the following software of others."
  while IFS=$'\t' read -r title licence manifest; do crate "$title" "$licence" "${manifest%/*}"; done <<<"$crates"

  heading "Rust's standard library: MIT OR Apache-2.0; https://github.com/rust-lang/rust; The Rust Project Developers"
  echo 'It is used under the Apache License 2.0, at the end of this file. Its Unicode tables have this licence:'
  cat "$rust_licences/Unicode-3.0.txt"

  heading 'musl libc: MIT; https://musl.libc.org; Rich Felker and others'
  cat "$musl_licence"

  heading 'The MIT License'
  grep -v '<copyright holders>' "$rust_licences/MIT.txt"
  heading 'The Apache License 2.0'
  cat "$rust_licences/Apache-2.0.txt"
} >"$dist/coterie-$version-notices.txt"
