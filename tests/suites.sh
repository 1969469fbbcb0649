# shellcheck shell=bash
# The forms in which `.ci/run` runs each suite, and the background jobs and the table that it shares with `tests/release.sh`.

values() { sed -n "s/^$1 := //p" Makefile; } # values VARIABLE: a list of the Makefile

# It differs for each version of the product's sources, and is the same for a rerun.
seed=$((16#$(git ls-tree HEAD backup charts cli client crds operator proto sidecar | sha256sum | cut -c -8)))

turn() { # turn VARIABLE: the word of a list of the Makefile that the seed chooses
  local words; read -ra words < <(values "$1")
  echo "${words[seed % ${#words[@]}]}"
}

as_root() {
  [ "$(id -u)" != 0 ] || { "$@"; return; }
  sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" "$@"; local code=$?
  # The user's next build must be able to replace what root has built.
  sudo chown --recursive --no-dereference --from root "$(id -u):$(id -g)" target
  return $code
}

short_forms() { # short_forms FUNCTION: calls FUNCTION NAME COMMAND… for each, except the simulator's `make test-sim-short`
  $1 'programs' make test-programs
  $1 'failures' make test-failures "SHARE=$((seed / 7 % 4 + 1))/4"
  $1 'conformance' make test-suites "SUITES=$(turn SUITES)" ALL_WIRES=
  $1 'SDKs' make test-sdks SDK_SIDECARS=clients 'SDK_FLAGS=test_groups.py test_locks.py'
  $1 'rollout of an example' make test-frameworks "FRAMEWORKS=$(turn FRAMEWORKS)"
  $1 'Patroni' make test-patroni SHORT=yes "SEED=$seed"
  $1 'real faults' as_root make chaos ROUNDS=1 "THREADS=$(turn THREADS)"
  $1 'object storage and fences' make test-s3 test-fences
  $1 'page, site, alerts, OpenAPI' make --jobs 2 --output-sync test-page test-docs test-monitoring test-openapi
  $1 'rolling upgrade' make test-upgrade SHORT=yes
  $1 'released interfaces' make test-released SHORT=yes
  $1 'installation' as_root make test-install-short 'CASES=files installer image chart'
}

# The minutes are those of two cores of 2 GHz, after the short forms.
long_forms() { # long_forms FUNCTION: calls FUNCTION MINUTES NAME COMMAND… for each
  local each
  for each in $(values SDK_LANGUAGES); do
    [ "$each" = rust ] || $1 7 "SDK: $each" make "test-$each"
  done
  $1 13 'all failures' make test-failures
  for each in $(values SDK_SIDECARS); do $1 8 "SDKs through $each" make test-sdks "SDK_SIDECARS=$each"; done
  $1 4 'snippets of the manual' make test-snippets
  $1 7 'sharded controller' make test-controller
  $1 7 'conformance on all wires' make test-suites
  $1 7 'installation of the SDKs' as_root make test-install-short
  $1 5 'more real faults' as_root make chaos
  $1 8 'careless neighbour' as_root make test-neighbour "SEED=$seed"
  # The soak itself needs an optimized sidecar, whose build does not fit.
  $1 2 'checks of the soak' make test-soak-checks

  $1 9 'simulator: fixed seeds' make test-sim
  $1 8 'simulator: fresh seeds' make sim SEEDS=8 "FROM=$seed"
  $1 4 'simulator: Porcupine' make sim-porcupine SEEDS=4 "FROM=$seed"
  for each in 1/3 2/3 3/3; do $1 10 "seeded bugs: $each" make sim-mutants "SHARE=$each"; done

  $1 12 'whole upgrade' make test-upgrade KUBERNETES=no
  $1 8 'all released interfaces' make test-released
}

declare -A jobs=()
logs='' last_job=''

# Tests wait much of the time. A background job uses only the CPU and disk that they leave. Linux shares the CPU between
# sessions and cgroups before it looks at a process's priority, so the job has its own session, of the lowest weight.
# Jobs run one after the other, in the order of their start. Their output goes to the directory `logs`.
background() { # background NAME SCRIPT
  setsid --wait bash -c '{ echo 19 >/proc/self/autogroup; } 2>/dev/null
    [ -z "$1" ] || tail --pid "$1" --follow /dev/null
    exec chrt --idle 0 ionice --class idle bash -ec "$0"' "$2" "$last_job" </dev/null >"$logs/$1" 2>&1 &
  jobs[$1]=$! last_job=$!
}

foreground() { # foreground NAME: waits for a background job, and prints its output
  wait "${jobs[$1]}"; local code=$?
  unset "jobs[$1]"; cat "$logs/$1"
  return $code
}

stop_background() { kill -- "${jobs[@]/#/-}" 2>/dev/null; }

rows=()
SKIPPED='^(ShellCheck|actionlint|deny|Kubernetes): SKIPPED|^(install: )?[0-9]+ passed, [0-9]+ failed, [1-9][0-9]* skipped'

# Runs a command, and adds its row to the table. It fails if the command has skipped a part for lack of a tool.
run_suite() { # run_suite LOG NAME COMMAND…
  local log=$1 name=$2 began=$SECONDS result=passed code; shift 2
  printf '\n##### %s: %s\n' "$name" "$*"

  # Outside a pipeline, the command may change this shell's variables. After an interrupt, the table is printed through `tee` too.
  local output printer
  exec {output}> >(trap '' INT TERM; exec tee "$log"); printer=$!
  "$@" >&$output 2>&1 {output}>&-; code=$?
  exec {output}>&-
  # A daemon that the command has left behind may keep the output open.
  timeout 5 tail --pid $printer --sleep-interval 0.05 --follow /dev/null

  if ((code != 0)); then result="FAILED with $code"; elif grep -Eq "$SKIPPED" "$log"; then result=SKIPPED; fi
  rows+=("$(printf '%-30s %5d s   %s' "$name" $((SECONDS - began)) "$result")")
  [ "$result" = passed ]
}

print_table() { # print_table SENTENCE
  printf '\n##### %s\n' "$1"
  printf '%s\n' "${rows[@]}"
  printf '%-30s %5d s\n' 'this run' $SECONDS
}
