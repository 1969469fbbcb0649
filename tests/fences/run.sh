#!/usr/bin/env bash
# Runs the fences of docs/guides/fencing.md against PostgreSQL and Redis, with terms of `coterie up --large-terms`. Everything
# runs in namespaces of its own, so the ports are free and no process outlives the test.
set -euo pipefail

fail() { echo "fences: $*" >&2; exit 1; }
root=$(realpath "$(dirname "$0")/../..")
if [ $# = 0 ]; then
  PATH=$root/target/debug:$PATH:/usr/sbin:$(printf '%s:' /usr/lib/postgresql/*/bin)/usr/bin
  for program in initdb redis-server; do
    command -v $program >/dev/null || fail "$program is missing: sudo apt-get install postgresql redis-server"
  done
  directory=$(mktemp -d)
  trap 'rm -rf "$directory"' EXIT
  timeout 120 unshare --map-root-user --net --pid --kill-child --mount-proc "$0" "$directory"
  exit
fi
cd "$1"
ip link set lo up
unset "${!COTERIE_@}" "${!PG@}"
export PGHOST=127.0.0.1 PGUSER=test PGDATABASE=postgres

await() { until "$@" >/dev/null 2>&1; do [ $SECONDS -lt 60 ] || fail "waited for $*: $(tail -n 20 ./*.log)"; sleep 0.1; done; }

block() { # block LANGUAGE NUMBER: a block of the page
  awk -v start='```'"$1" -v number="$2" '$0 == "```" { inside = 0 } inside; $0 == start { inside = ++seen == number }' \
    "$root/docs/guides/fencing.md"
}

# PostgreSQL refuses to run as root.
unshare --map-user=1000 --map-group=1000 sh -c \
  'initdb --no-sync --username test --auth trust data && exec postgres -D data -k "$PWD"' >postgres.log 2>&1 &
redis-server --bind 127.0.0.1 --save '' >redis.log 2>&1 &
coterie up --members 1 --large-terms >coterie.log 2>&1 &
await grep ^ready coterie.log
await redis-cli ping
await psql --command 'SELECT 1'
block sql 1 | psql --quiet --set ON_ERROR_STOP=1
block lua 1 >fence.lua

writes() { # writes TERM ACCEPTED: both stores accept the write (1) or reject it (0)
  local postgres redis
  postgres=$(block sql 2 | psql --set ON_ERROR_STOP=1 --set "term=$1" --set "plan=of $1")
  redis=$(COTERIE_TERM=$1 PLAN="of $1" sh -c "$(block sh 1)")
  [[ $postgres = "UPDATE $2" && $redis = "$2" ]] || fail "term $1: expected $2, but PostgreSQL said $postgres, and Redis $redis"
}

terms=(9 10)
for _ in $(seq 9); do terms+=("$(coterie lead workers -- printenv COTERIE_TERM 2>/dev/null)"); done
((terms[2] > 2 ** 53)) || fail "the term ${terms[2]} is not large"
# Those of the last timelines do not fit a signed integer.
terms+=(18446744073709551614 18446744073709551615)

former=1 rounded=0
for term in "${terms[@]}"; do
  writes "$term" 1
  writes "$term" 1
  writes "$former" 0
  plans="$(psql --tuples-only --no-align --command 'SELECT next FROM plans'), $(redis-cli get '{workers}:plan')"
  [ "$plans" = "of $term, of $term" ] || fail "after term $term the plans are $plans"
  [ "$(redis-cli eval 'return tonumber(ARGV[1]) == tonumber(ARGV[2])' 0 "$term" "$former")" != 1 ] || rounded=$((rounded + 1))
  former=$term
done
((rounded > 1)) || fail 'these terms would not show a comparison of rounded numbers'
echo "fences: both stores rejected ${#terms[@]} former terms; Lua's tonumber would have accepted $rounded"
