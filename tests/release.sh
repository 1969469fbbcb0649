#!/usr/bin/env bash
# Runs a list of suites, and ends with a table: release.sh [release|search]. A second run skips what has passed with the same
# files. The logs are in target/test-release.
#
# RUN          a name under which results are kept even if files change
# ONLY         a regular expression for the suites to run; the others do not pass
# FRESH_SEEDS  the number of the simulator's fresh seeds in a search (default: 200)
set -uo pipefail
cd "$(dirname "$0")/.." || exit
# shellcheck source=tests/suites.sh
. tests/suites.sh

version=$({ git rev-parse 'HEAD^{tree}'; git diff --binary HEAD; git ls-files -z --others --exclude-standard | xargs -0r sha256sum; } | sha256sum)
list=${1:-release} run=${RUN:-${version:0:12}} seeds=${FRESH_SEEDS:-200}
[[ $list =~ ^(release|search)$ ]] || { echo "there is no list '$list'; choose release or search" >&2; exit 2; }
[[ $run =~ ^[[:alnum:]][[:alnum:]._-]*$ ]] || { echo "RUN is '$run'; use letters, digits, dots and hyphens" >&2; exit 2; }
[[ $seeds =~ ^[1-9][0-9]*$ ]] || { echo "FRESH_SEEDS is '$seeds'; give a number of 1 or more" >&2; exit 2; }

directory=target/test-release/$run
logs=$directory
mkdir -p "$directory"
# A fix must meet the seeds that have failed.
[ -s "$directory/seed" ] || echo "$seed" >"$directory/seed"
seed=$(<"$directory/seed")

# The release workflow also builds for the other architecture and with a profile, and installs those programs before it publishes them.
arch=$(bash -c '. release/common.sh && echo "$host_arch"')
programs=$PWD/target/dist.staging/programs/$arch

# A command that starts with `beside` runs in the background from the start. Its row has the time for which the run waits for it.
release_suites() { # release_suites FUNCTION: calls FUNCTION NAME COMMAND… for each
  local target
  for target in lint deny test test-failures test-programs test-snippets test-suites test-{go,java,python,typescript} test-sdks test-openapi \
    test-frameworks test-controller test-s3 test-fences test-page test-docs test-monitoring test-released; do
    $1 "$target" make "$target"
  done
  $1 test-patroni make test-patroni "SEED=$seed"
  for target in chaos test-neighbour; do $1 "$target" as_root make "$target"; done

  $1 'optimized programs' beside make dist-programs PGO=no "ARCHES=$arch"
  $1 'soak, each fault once' make soak MINUTES=0 "SEED=$seed" "SIDECAR=$programs/coterie-sidecar"
  $1 'unused names' make bench-fleet FLEET=unused-names "SIDECAR=$programs/coterie-sidecar"
  $1 test-install as_root make test-install PGO=no "ARCHES=$arch"
  $1 e2e-all as_root make e2e-all "COTERIE_PROGRAMS=$programs" "E2E_FLAGS=--resume $directory/scenarios"

  for target in test-sim sim-porcupine; do $1 "$target" beside make "$target"; done
  $1 test-upgrade make test-upgrade KUBERNETES=no
  $1 bench-failover as_root make bench-failover "COTERIE_PROGRAMS=$programs"
}

search_suites() { # search_suites FUNCTION: the same for the searches, which may find a new fault however often they have passed
  local first count
  for ((first = 0; first < seeds; first += 100)); do
    count=$((seeds - first < 100 ? seeds - first : 100))
    $1 "sim, seeds $((first + 1)) to $((first + count))" make sim SEEDS=$count FROM=$((seed + first))
  done
  $1 sim-mutants make sim-mutants
  $1 fuzz make fuzz
  $1 soak make soak "SEED=$seed"
}

file_of() { echo "$directory/${1//[^[:alnum:]]/-}"; } # file_of NAME
has_passed() { grep -qs ' passed at ' "$(file_of "$1").row"; } # has_passed NAME
is_due() { ! has_passed "$1" && [[ $1 =~ ${ONLY:-.} ]]; } # is_due NAME

start_early() { # start_early NAME COMMAND…
  if [ "$2" = beside ] && is_due "$1"; then background "$4" "${*:3}"; fi
}

beside() { foreground "$2"; } # beside make TARGET VARIABLE…

resume() { # resume NAME COMMAND…
  is_due "$1" || return 0

  local commit; commit=$(git describe --always --dirty)
  printf '%-40s INTERRUPTED\n' "$1" >"$(file_of "$1").row"
  run_suite "$(file_of "$1").log" "$@"
  echo "${rows[-1]} at $commit" >"$(file_of "$1").row"
}

add_row() { # add_row NAME
  rows+=("$(cat "$(file_of "$1").row" 2>/dev/null || printf '%-40s NOT RUN' "$1")")
  has_passed "$1" || failed=$((failed + 1))
}

report() { # prints the latest result of each suite, and fails unless all have passed
  local failed=0
  rows=()
  "${list}_suites" add_row

  print_table "$failed suites have not passed; the logs are in $directory"
  echo $SECONDS >>"$directory/seconds"
  awk '{ sum += $1 } END { printf "%-30s %5d s\n", "all runs", sum }' "$directory/seconds"
  ((failed == 0))
}
trap 'report; echo "interrupted; the same command resumes"; exit 130' INT TERM
trap stop_background EXIT

"${list}_suites" start_early
"${list}_suites" resume
report
