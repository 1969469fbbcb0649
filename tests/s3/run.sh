#!/usr/bin/env bash
# Backs up to a real S3 server, SeaweedFS, and restores from it, with the programs in target/debug. Everything runs in a network
# namespace and a PID namespace of its own, so the ports are free and no process outlives the test.
set -euo pipefail

fail() { echo "s3: $*" >&2; exit 1; }
command -v weed >/dev/null || fail 'weed is missing: install SeaweedFS, for example the package seaweedfs of conda-forge'
if [ $# = 0 ]; then
  directory=$(mktemp -d)
  trap 'rm -rf "$directory"' EXIT
  PATH=$(realpath "$(dirname "$0")/../../target/debug"):$PATH:/usr/sbin \
    timeout 300 unshare --map-root-user --net --pid --kill-child --mount-proc "$0" "$directory"
  exit
fi
cd "$1"
ip link set lo up
unset "${!AWS_@}" "${!COTERIE_@}"
export AWS_ENDPOINT_URL=http://127.0.0.1:8333 AWS_ALLOW_HTTP=true AWS_ACCESS_KEY_ID=test AWS_SECRET_ACCESS_KEY=test-secret
export no_proxy=127.0.0.1 NO_PROXY=127.0.0.1

await() { until "$@" >/dev/null 2>&1; do [ $SECONDS -lt 200 ] || fail "waited for $*: $(tail -n 20 ./*.log)"; sleep 0.2; done; }

prints() { # prints STATUS TEXT COMMAND…
  local output status=0
  echo "\$ ${*:3}"
  output=$("${@:3}" 2>&1) || status=$?
  echo "$output"
  [[ $status = "$1" && $output = *"$2"* ]] || fail "expected the status $1 and '$2'"
}

start_cluster() { # start_cluster PORT
  coterie up --members 1 --api-port "$1" --dir "cluster-$1" >"cluster-$1.log" 2>&1 &
  await grep ^ready "cluster-$1.log"
  eval "$(grep -o 'export .*' "cluster-$1.log")"
  api=http://127.0.0.1:$1/v1
}

echo '{"identities": [{"name": "test", "actions": ["Admin", "Read", "Write", "List"],
  "credentials": [{"accessKey": "test", "secretKey": "test-secret"}]}]}' >s3.json
certify() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes "$@" 2>/dev/null; }
certify -subj /CN=private -keyout ca.key -out ca.pem
certify -subj /CN=s3 -keyout tls.key -out tls.pem -CA ca.pem -CAkey ca.key -addext subjectAltName=IP:127.0.0.1 \
  -addext basicConstraints=CA:FALSE
mkdir weed
weed server -dir weed -ip 127.0.0.1 -master.peers none -master.volumeSizeLimitMB 128 -volume.max 32 -s3 -s3.config s3.json \
  -filer.localSocket "$PWD/filer.sock" -s3.localSocket "$PWD/s3.sock" \
  -s3.port.https 8443 -s3.cert.file tls.pem -s3.key.file tls.key >weed.log 2>&1 &
start_cluster 7300
await curl -fs -X POST http://127.0.0.1:8888/buckets/backups/
await curl -fs -F file=@s3.json http://127.0.0.1:8888/buckets/backups/
await curl -s "$AWS_ENDPOINT_URL"

prints 0 'not encrypted' coterie backup s3://backups/orders
# Three parts of an upload.
head -c 1000000 /dev/urandom >value
for key in $(seq 18); do curl -fsS -o /dev/null -X PUT "$api/maps/large/entries/$key" --data-binary @value; done
openssl rand -hex 32 >passphrase
export COTERIE_BACKUP_PASSPHRASE_FILE=passphrase
prints 0 'deleted s3://backups/orders/' coterie backup s3://backups/orders --keep 1
backup=$(coterie inspect S3://backups/orders/ | grep -o 's3:[^ ]*')
prints 0 'MiB, encrypted' coterie inspect "$backup"
prints 1 'already exists' coterie backup "$backup"
prints 1 'missing.backup' coterie inspect s3://backups/orders/missing.backup
AWS_SECRET_ACCESS_KEY=wrong prints 1 403 coterie backup s3://backups/orders

export AWS_ENDPOINT_URL=https://127.0.0.1:8443
await curl -s --cacert ca.pem "$AWS_ENDPOINT_URL"
prints 1 'set COTERIE_STORAGE_CA' coterie inspect "$backup"
AWS_CA_BUNDLE=ca.pem prints 0 complete coterie inspect "$backup"
COTERIE_STORAGE_CA=$(cat ca.pem)
export COTERIE_STORAGE_CA
AWS_CHECKSUM_ALGORITHM=sha256 prints 0 complete coterie backup s3://backups/checksums

for timeline in 1 2; do
  start_cluster $((7300 + 100 * timeline))
  prints 0 "timeline $timeline" coterie restore "$backup"
  for key in $(seq 18); do curl -fsS "$api/maps/large/entries/$key" | cmp - value; done
done
echo 's3: passed'
