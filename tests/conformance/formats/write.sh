#!/usr/bin/env bash
# write.sh SIDECAR NAME: runs a released sidecar, and stores its data directory as NAME.tar.gz and its responses as NAME.answers.
# 1.* and 1-registry.* come from commit c794394: make target/released/c794394/coterie-sidecar. Only the second has a snapshot of
# the management group. 7.* comes from commit aa7f871, and holds what machine version 7 adds. 12.* comes from commit eeb1d3f,
# and holds shards, sequences, past terms and a requeue's reason. The files of a released format never change.
set -euo pipefail
sidecar=$1 name=$2 port=${PORT:-21700} home=$(mktemp -d)
case $name in
1 | 1-registry) version=1 session_timeout_ms=5000 ;;
# Shares, shards and ephemeral entries last as long as this sidecar's session, also after the directory is opened again.
7 | 12) version=$name session_timeout_ms=3600000 ;;
*) echo "NAME is $name; choose 1, 1-registry, 7 or 12, or add its contents to this script" >&2; exit 2 ;;
esac
cat >"$home/config.yaml" <<END
cluster:
  name: local
  local-member: {name: member-1}
  members: {member-1: {type: persistent, address: "127.0.0.1:$((port + 1))"}}
data-directory: $home/data
api: {port: $port, socket: $home/socket}
health: {port: $((port + 2))}
security: {plaintext: true}
session-timeout-ms: $session_timeout_ms
management-group: {type: raft, members: [member-1]}
partition-groups: {data: {type: raft, partitions: 1, members: [member-1]}}
END
"$sidecar" run --config "$home/config.yaml" &
pid=$!
trap 'kill -9 $pid 2>/dev/null || true; rm -rf "$home"' EXIT
curl -fs --retry 30 --retry-delay 1 --retry-all-errors "127.0.0.1:$((port + 2))/readyz" >/dev/null

api() { curl -sS --fail-with-body -X "$1" "127.0.0.1:$port/v1/$2" "${@:3}"; }
field() { sed -E "s/.*\"$1\":\"([0-9]+)\".*/\1/"; }
reads=()

fill_1() { # fill_1 NAME: one of each primitive
  local queue=groups/$1/queues/mail token acked dead
  api PUT "groups/$1" --json '{"config": {"release_timeout_ms": "1234", "max_members": 7}}'
  api POST "groups/$1-led/members" --json '{"ttl_ms": "600000"}'
  token=$(api POST "locks/$1/acquire" --json '{"ttl_ms": "600000"}' | field token)
  api PUT "maps/$1/entries/token?fence=lock/$1/$token" --data-binary "$token"
  api PUT "maps/$1/entries/gr%C3%BC%C3%9Fe" --data-binary 'grüße'
  api PUT "maps/$1/entries/deleted" --data-binary x
  api DELETE "maps/$1/entries/deleted"
  acked=$(api POST "$queue/tasks?detached=true" --data-binary acked | field task)
  dead=$(api POST "$queue/tasks?detached=true&max-attempts=1" --data-binary dead | field task)
  api POST "groups/$1/queues/held/tasks?detached=true" --data-binary held
  api POST "groups/$1/queues/waiting/tasks?detached=true" --data-binary waiting
  api GET "$queue/tasks?credit=2" -N >"$home/$1.mail" 2>&1 &
  api GET "groups/$1/queues/held/tasks" -N >"$home/$1.held" 2>&1 &
  until grep -qs "$dead" "$home/$1.mail" && grep -qs attempt "$home/$1.held"; do sleep 0.1; done # waits for a condition
  api POST "$queue/tasks/$acked/ack?attempt=1" --data-binary result
  api POST "$queue/tasks/$dead/requeue?attempt=1"
  reads+=("groups/$1" "maps/$1/entries" "$queue/tasks/$acked" "$queue/dead" "groups/$1/queues/waiting")
}

fill_7() { # fill_7 NAME: shares, entries that end, additions, a transaction and schedules
  local map=maps/$1 queues=groups/$1/queues year_ms=31622400000
  api POST "locks/$1/acquire" --json '{"permits": 2, "of": 5, "ttl_ms": "3600000"}'
  api POST "locks/$1/acquire" --json '{"permits": 1, "ttl_ms": "3600000"}'
  api PUT "$map/entries/ended?ttl-ms=100" --data-binary x
  while api GET "$map/entries/ended" 2>&1; do sleep 0.1; done # waits for a condition
  api PUT "$map/entries/touched?ttl-ms=60000" --data-binary touched
  api POST "$map/entries/touched/touch?ttl-ms=$year_ms"
  api PUT "$map/entries/ephemeral?ephemeral=true" --data-binary ephemeral
  api POST "$map/entries/stock/add?by=7&min=0&max=9&ttl-ms=$year_ms"
  api PUT "$map/entries/deleted" --data-binary x
  api POST "$map/transaction" --json '{
    "conditions": [{"key": "order", "if_absent": true}, {"key": "stock", "if_text": "7"}, {"key": "deleted", "if_present": true}],
    "changes": [{"key": "order", "text": "placed"}, {"key": "stock", "add": -2}, {"key": "deleted", "delete": true}]}'
  api PUT "groups/$1"
  api PUT "$queues/cron/schedules/leap?cron=30+2+29+2+*&time-zone=Europe/Berlin&missed=none&grace-ms=1234&priority=7" --data-binary leap
  api PUT "$queues/interval/schedules/often?interval-ms=1000" --data-binary often
  until [ "$(api GET "$queues/interval" | field ready)" != 0 ]; do sleep 0.1; done # waits for a condition
  api DELETE "$queues/interval/schedules/often"
  reads+=("locks/$1" "$map/entries" "$queues/cron/schedules" "$queues/interval/schedules" "$queues/interval")
}

fill_12() { # fill_12 NAME: shards, sequences, their fences, past terms and a requeue's reason
  local group=groups/$1 queue=groups/$1/queues/orders map=maps/$1 member dead token
  member=$(api POST "$group/members" --json '{"ttl_ms": "3600000"}' | field id)
  api DELETE "$group/members/$member"
  api POST "$group/members" --json '{"ttl_ms": "3600000", "shards": 4, "max_shards": 3, "rebalance_delay_ms": 1234}'
  api PUT "$map/entries/shard?fence=shard/$1/0/99" --data-binary checkpoint
  dead=$(api POST "$queue/tasks?detached=true&sequence=bob&max-attempts=1" --data-binary dead | field task)
  api GET "$queue/tasks" -N >"$home/$1.orders" 2>&1 &
  until grep -qs sequence_token "$home/$1.orders"; do sleep 0.1; done # waits for a condition
  token=$(grep sequence_token "$home/$1.orders" | field sequence_token)
  api PUT "$map/entries/sequence?fence=sequence/$1/orders/bob/$token" --data-binary state
  api POST "$queue/tasks/$dead/requeue?attempt=1" --json '{"reason": "out of stock"}'
  api POST "$group/queues/waiting/tasks?detached=true&sequence=ada" --data-binary first
  api POST "$group/queues/waiting/tasks?detached=true&sequence=ada" --data-binary second
  reads+=("$group/shards" "$group/terms" "$map/entries" "$queue/dead" "$group/queues/waiting/waiting")
}

"fill_$version" snapshot >/dev/null
# The management group records every primitive, and takes a snapshot after 100,000 entries.
until [ "$(compgen -G "$home/data/snap/*.snap" | wc -l)" -ge 2 ]; do
  api PUT 'groups/g[1-1000]' --json '{}' --parallel --no-progress-meter
  api DELETE 'groups/g[1-1000]' --parallel --no-progress-meter
done >/dev/null
# Zeros displace those entries from the log, and compress to nothing.
newest=$(find "$home/data/wal" -name '*.seg' | sort | tail -n 1)
while [ -e "$newest" ]; do
  head -c 1000000 /dev/zero | api PUT maps/filler/entries/zeros --data-binary @-
done >/dev/null
"fill_$version" log >/dev/null
# A schedule's next due time depends on the day of the test.
for path in "${reads[@]}"; do printf '%s %s\n' "$path" "$(api GET "$path" | sed -E 's/"next_due_ms":"[0-9]+",//')"; done >"$name.answers"
# As after a crash: sessions, locks and held tasks stay in the state.
kill -9 $pid
wait
# A recycled segment has only dead records, and the next start removes it.
tar -C "$home" --exclude recycled.tmp --owner 0 --group 0 --numeric-owner -c data | gzip -9n >"$name.tar.gz"
