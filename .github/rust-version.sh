#!/usr/bin/env bash
# `rust-version` in Cargo.toml is the oldest Rust that builds Coterie, and the one that the workflows and the image use.
#
#   .github/rust-version.sh            print it
#   .github/rust-version.sh --check    name every page, manifest and image that states another
set -euo pipefail
cd "$(dirname "$0")/.."

version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
[ -n "$version" ] || { echo 'Cargo.toml has no rust-version' >&2; exit 1; }

case $* in
  '') echo "$version" ;;
  --check)
    # The benchmarks name the compiler of their run.
    copies=$(git grep --line-number --only-matching -E '(Rust 1\.|rust:1|rust-version = "1)[0-9.]*' -- ':!docs/benchmarks.md' ':!.github/rust-version.sh')
    if grep -vE "[ :\"]${version//./\\.}\\.?\$" <<<"$copies" >&2; then
      echo "Cargo.toml has Rust $version, and these lines another version" >&2
      exit 1
    fi
    ;;
  *) echo 'usage: .github/rust-version.sh [--check]' >&2; exit 2 ;;
esac
