#!/usr/bin/env bash
# Builds coterie-sidecar with profile-guided optimization, into target/pgo/coterie-sidecar. Prints that path.
#
#   instrumented build ─► the benchmark's loads, on loopback ─► profile ─► optimized build
#
# A profile fits only the sources and the compiler that produced it, so none is committed. The last two steps are skipped
# while the instrumented build, this script and the benchmark are unchanged. RUSTFLAGS is ignored.
#
# COTERIE_PGO_DIR  the absolute path of the directory for the profile and the result (default target/pgo)
set -euo pipefail

cd "$(dirname "$0")/.."
cargo=${CARGO:-cargo}
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
directory=${COTERIE_PGO_DIR:-$target/pgo}
host=$(rustc --print host-tuple)
# Profiles have the format of the compiler's own LLVM.
profdata=$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata

say() { printf 'pgo: %s\n' "$*" >&2; }
[ -x "$profdata" ] || { say 'llvm-profdata is missing: rustup component add llvm-tools, or give make PGO=no'; exit 1; }

# The profile says which code is cold, so no crate is optimized for size as a whole. `--target` keeps the flags from build
# scripts, and the encoded flags allow spaces in paths.
build() { # build RUSTC_FLAG…
  CARGO_PROFILE_RELEASE_OPT_LEVEL=3 CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f'; echo "$*") \
    "$cargo" build --release --locked --package coterie-sidecar --target "$host"
}
built=$target/$host/release/coterie-sidecar

# The rates of an instrumented build mean nothing, so they are shown only after a failure.
log=$directory/bench.log
train() { # train BENCH_OPTION…
  "$target/release/coterie-bench" --sidecar "$directory/instrumented" --directory "$directory/bench" \
    --system coterie --rounds 1 --seconds 1 --failovers 1 "$@" >"$log" 2>&1 || { cat "$log" >&2; return 1; }
}

mkdir -p "$directory"
say 'building the instrumented sidecar'
build "-Cprofile-generate=$directory/raw"
inputs=$(cat "$built" release/pgo.sh <(find tests/bench/src -type f -print0 | sort -z | xargs -0 cat) | sha256sum)
if [ -e "$directory/coterie-sidecar" ] && [ "$inputs" = "$(cat "$directory/inputs" 2>/dev/null)" ]; then
  say 'the sidecar is up to date'; echo "$directory/coterie-sidecar"; exit
fi
rm -rf "$directory/inputs" "$directory/coterie-sidecar" "$directory/raw"
cp "$built" "$directory/instrumented"

say 'recording the profile'
"$cargo" build --release --locked --package coterie-bench
train --tls off
train --tls on --in-flight 64 --only write --only request_reply
train --tls off --in-flight 64 --only write --kept memory
train --tls off --in-flight 64 --client rust --client unary --client http
"$profdata" merge --output "$directory/all.profdata" "$directory/raw"

say 'building the optimized sidecar'
# The linker keeps hot and cold code apart, so an idle sidecar maps fewer pages.
build "-Cprofile-use=$directory/all.profdata" -Clink-arg=-Wl,-z,keep-text-section-prefix
cp "$built" "$directory/coterie-sidecar"
echo "$inputs" >"$directory/inputs"
echo "$directory/coterie-sidecar"
