#!/usr/bin/env bash
# Builds the programs for each architecture, and checks which libraries they need.
#
# COTERIE_ARCHES    `amd64`, `arm64` or both. Default: both, but one whose toolchain is missing is skipped with a message.
# COTERIE_PROGRAMS  a directory of programs for this machine, such as target/debug, to take unchecked instead of building
# CROSS_RUSTC       the compiler for the other architecture, if the usual one lacks its standard library
# PGO               `no` builds this machine's sidecar without profile-guided optimization. The other never has it.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"
need strip binutils

rustc_of() { # rustc_of ARCH
  if [ "$1" != "$host_arch" ] && [ -n "${CROSS_RUSTC:-}" ]; then echo "$CROSS_RUSTC"; else echo "${RUSTC:-rustc}"; fi
}

missing_toolchain() { # missing_toolchain ARCH: prints how to install what is missing
  local triple machine
  machine=$(machine_of "$1")
  for triple in "$(triple_of "$1")" "$(static_triple_of "$1")"; do
    [ -d "$("$(rustc_of "$1")" --print target-libdir --target "$triple")" ] || echo "rustup target add $triple"
  done
  if command -v "$(compiler_of "$1")" >/dev/null; then return; fi
  if [ "$1" = "$host_arch" ]; then echo 'sudo apt-get install gcc libc6-dev'
  else echo "sudo apt-get install gcc-${machine/_/-}-linux-gnu libc6-dev-$1-cross"; fi
}

build() ( # build ARCH DIRECTORY
  triple=$(triple_of "$1") COTERIE_CC=$(compiler_of "$1") RUSTC=$(rustc_of "$1")
  variable=${triple//-/_}
  export COTERIE_CC RUSTC "CARGO_TARGET_${variable^^}_LINKER=$root/release/linker.sh"
  # Build scripts and macros are linked with the host's linker, which is set only for the host's own build. If both
  # architectures shared them, each build would make Cargo compile the other's crates again.
  [ "$1" = "$host_arch" ] || export CARGO_BUILD_BUILD_DIR=$target/cross
  built=$target/$triple/release
  flags=(--release --locked --target "$triple")

  if [ "$1" = "$host_arch" ] && [ "${PGO:-yes}" != no ]; then
    sidecar=$(release/pgo.sh)
  else
    "$cargo" build "${flags[@]}" --package coterie-sidecar
    sidecar=$built/coterie-sidecar
  fi
  "$cargo" build "${flags[@]}" --package coterie-operator --package coterie-example-worker
  # Rust brings musl, and the C code in `coterie` needs only a compiler for the architecture.
  static=$(static_triple_of "$1")
  variable=${static//-/_}
  env "CC_$variable=$COTERIE_CC" "CARGO_TARGET_${variable^^}_LINKER=$COTERIE_CC" \
    "$cargo" build --release --locked --target "$static" --package coterie-cli --bin coterie
  files=("$sidecar" "$target/$static/release/coterie" "$built"/{coterie-operator,coterie-worker})
  release/check-libraries.sh "${files[@]}"
  mkdir "$2"
  cp "${files[@]}" "$2"
)

[ -z "${CROSS_RUSTC:-}" ] || "$CROSS_RUSTC" --version >&2 || fail "CROSS_RUSTC is '$CROSS_RUSTC'; give the absolute path of a rustc"
empty_directory "$staging/programs"
if [ -n "${COTERIE_PROGRAMS:-}" ]; then
  [ "${COTERIE_ARCHES:-$host_arch}" = "$host_arch" ] || fail "PROGRAMS gives programs only for $host_arch: leave out ARCHES"
  for program in "${programs[@]}"; do
    [ -x "$COTERIE_PROGRAMS/$program" ] || fail "$COTERIE_PROGRAMS/$program is missing: cargo build --workspace --bins"
  done
  [ "$("$COTERIE_PROGRAMS/coterie" --version)" = "coterie $version" ] || fail "$COTERIE_PROGRAMS/coterie is not version $version: build it again"
  say "taking the programs of $COTERIE_PROGRAMS: these files are not for publishing"
  mkdir "$staging/programs/$host_arch"
  for program in "${programs[@]}"; do strip -o "$staging/programs/$host_arch/$program" "$COTERIE_PROGRAMS/$program"; done
  exit
fi

arches=()
for arch in ${COTERIE_ARCHES:-amd64 arm64}; do
  missing=$(missing_toolchain "$arch")
  if [ -z "$missing" ]; then arches+=("$arch")
  elif [ -n "${COTERIE_ARCHES:-}" ] || [ "$arch" = "$host_arch" ]; then fail "the toolchain for $arch is missing: ${missing//$'\n'/; }"
  else say "$arch: SKIPPED, its toolchain is missing: ${missing//$'\n'/; }. The release workflow builds it."; fi
done
for arch in "${arches[@]}"; do build "$arch" "$staging/programs/$arch"; done
