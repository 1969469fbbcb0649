#!/usr/bin/env bash
# Installs the files of target/dist as a user would, and elects a leader with what it installed. Each case runs in an empty
# directory outside the checkout, and takes its commands from docs/install.md. Servers listen on loopback only.
#
#   tests/install/run.sh [--short | CASE…]    default: every case
#
# COTERIE_DIST    the directory of the release (default target/dist)
# COTERIE_ARCHES  the architectures that it was built for (default: both)
# shellcheck source=release/common.sh
. "$(dirname "$0")/../../release/common.sh"

short=(files installer macos archive python patroni go java typescript crates image chart kind)
all=("${short[@]}" rust cargo-install krew kubernetes)
# On arm64, the other cases run these programs.
[[ $host_arch = arm64 || ${COTERIE_ARCHES:-arm64} != *arm64* ]] || all+=(arm64)
case ${1:-} in
  '') set -- "${all[@]}" ;;
  --short) set -- "${short[@]}" ;;
esac
for name in "$@"; do [[ " ${all[*]} " = *" $name "* ]] || fail "there is no case '$name'; choose from: ${all[*]}"; done
grep -qsF "coterie-$version-" "$dist/SHA256SUMS" || fail "$dist has no release $version: make dist"
for tool in curl git jq python3; do need $tool; done

scratch=$(mktemp -d)
trap 'chmod -R u+w "$scratch"; rm -rf "$scratch"' EXIT
mkdir -p "$target/install"
passed=0 failed=0 skipped=0
for name in "$@"; do
  began=$SECONDS log=$target/install/$name.log code=0
  mkdir -p "$scratch/$name"
  COTERIE_DIST=$dist CARGO_TARGET_DIR=$target SCRATCH=$scratch "tests/install/cases/$name.sh" </dev/null >"$log" 2>&1 || code=$?
  case $code in
    0) result=passed; passed=$((passed + 1)) ;;
    77) result=$(tail -n 1 "$log"); skipped=$((skipped + 1)) ;;
    *) result=FAILED; failed=$((failed + 1)); tail -n 60 "$log" ;;
  esac
  printf '%-14s %4d s  %s\n' "$name" $((SECONDS - began)) "$result"
done
echo "The commands and their output are in $target/install/*.log."
echo "install: $passed passed, $failed failed, $skipped skipped"
[ $failed = 0 ]
