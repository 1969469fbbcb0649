#!/usr/bin/env bash
# Runs every suite in full, and ends with a table. A second run skips what has passed with the same files.
# The logs are in target/test-release.
#
# RUN          a name under which results are kept even if files change
# ONLY         a regular expression for the suites to run; the others do not pass
# FRESH_SEEDS  the number of the simulator's fresh seeds (default: 500)
set -uo pipefail
cd "$(dirname "$0")/.." || exit
# shellcheck source=tests/suites.sh
. tests/suites.sh

version=$({ git rev-parse 'HEAD^{tree}'; git diff --binary HEAD; git ls-files -z --others --exclude-standard | xargs -0r sha256sum; } | sha256sum)
directory=$PWD/target/test-release/${RUN:-${version:0:12}} failed=0 seeds=${FRESH_SEEDS:-500}
mkdir -p "$directory"
trap 'print_table "interrupted; the same command resumes"; exit 130' INT TERM

resume() { # resume NAME COMMAND…
  local file=$directory/${1//[^[:alnum:]]/-} commit
  commit=$(git describe --always --dirty)
  if [ -s "$file.passed" ]; then
    rows+=("$(cat "$file.passed")")
  elif [[ ! $1 =~ ${ONLY:-.} ]]; then
    rows+=("$(printf '%-40s NOT RUN' "$1")") failed=$((failed + 1))
  elif run_suite "$file.log" "$@"; then
    echo "${rows[-1]} earlier, at $commit" >"$file.passed"
  else
    failed=$((failed + 1))
  fi
}

for target in lint deny test test-failures test-programs test-snippets test-suites test-{go,java,python,typescript} test-sdks test-openapi \
  test-s3 test-fences test-page test-docs test-monitoring test-sim sim-mutants sim-porcupine fuzz; do
  resume "$target" make "$target"
done
for ((first = 0; first < seeds; first += 100)); do
  count=$((seeds - first < 100 ? seeds - first : 100))
  resume "sim, seeds $((first + 1)) to $((first + count))" make sim SEEDS=$count FROM=$((seed + first))
done
for commit in $(values RELEASED); do
  resume "test-released $commit" make test-released "RELEASED=$commit"
  resume "test-upgrade $commit" make test-upgrade "RELEASED=$commit" KUBERNETES=no
done
resume 'unused names' make bench-fleet FLEET=unused-names
for target in chaos test-install bench-failover; do resume "$target" as_root make "$target"; done
resume e2e-all as_root make e2e-all "E2E_FLAGS=--resume target/test-release/${directory##*/}/scenarios"

print_table "$failed suites did not pass; the logs are in ${directory#"$PWD/"}"
((failed == 0))
