#!/usr/bin/env bash
# Writes the stored backup of a format: write-backup.sh NUMBER. Run it with that release's `coterie` in the PATH, against a new
# `coterie up`, with the variables that it prints.
set -euo pipefail

api=${COTERIE_ENDPOINT:-http://127.0.0.1:7300}/v1
curl -fsS -X PUT "$api/maps/settings/entries/colour" -d blue
curl -fsS "$api/groups/g/members" -d '{"ttl_ms": 600000}'
curl -fsS "$api/groups/g/queues/mail/tasks?detached=true" -d task
curl -fsS -X POST "$api/locks/nightly/acquire"
coterie backup "$(dirname "$0")/$1.backup" --passphrase-file <(echo "the passphrase of format $1")
