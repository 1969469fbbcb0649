#!/usr/bin/env bash
# The image, pushed to a registry and pulled again, runs a cluster and the example application.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"
need buildah

serve_registry
CHECKOUT=$root COTERIE_DIST=$dist documented 'push both'

pushed=$(skopeo inspect --raw "docker://$REGISTRY/coterie:$version" | jq -r '.manifests[].platform.architecture' | sort)
archived=$(find "$dist" -name '*-linux-*.tar.gz' | sed 's/.*-linux-\(.*\)\.tar\.gz/\1/' | sort)
[ "$pushed" = "$archived" ] || fail "the image is for $pushed, and the programs are for $archived"

container=$(private_buildah "$home/store" from --quiet "$REGISTRY/coterie:$version")
trap 'stop_all; private_buildah "$home/store" rm --all; private_buildah "$home/store" rmi --all' EXIT
inside=(buildah --root "$home/store/root" --runroot "$home/store/run" --storage-driver vfs run --isolation chroot)
prints "coterie-operator $version" "${inside[@]}" "$container" /coterie-operator --version
files=$(private_buildah "$home/store" mount "$container")
cmp "$files/licenses/LICENSE" "$root/LICENSE"
cmp "$files/licenses/NOTICES" "$dist/coterie-$version-notices.txt"
echo '# It trusts no private authority of this machine.'
for authority in /usr/local/share/ca-certificates/*.crt; do
  [ -e "$authority" ] || continue
  ! grep -qF -- "$(sed -n '/BEGIN/{n;p;q}' "$authority")" "$files/etc/ssl/certs/ca-certificates.crt" || fail "it trusts $authority"
done

# `coterie up` needs a shell, so the sidecar runs as it does in a pod: from a configuration file.
read -r api health peer < <(python3 -c 'import socket; print(*[s.getsockname()[1] for s in [socket.create_server(("127.0.0.1", 0)) for _ in range(3)]])')
cat >coterie.yaml <<EOF
cluster:
  local-member: {name: one}
  members:
    one: {type: persistent, address: "127.0.0.1:$peer"}
profiles: [consensus]
data-directory: /tmp/data
api: {port: $api}
health: {address: 127.0.0.1, port: $health}
EOF
private_buildah "$home/store" copy --quiet --chmod 644 "$container" coterie.yaml /coterie.yaml
start sidecar.log "${inside[@]}" "$container" /coterie-sidecar run --config /coterie.yaml
curl --silent --show-error --fail --retry 60 --retry-delay 1 --retry-all-errors "http://127.0.0.1:$health/readyz" || fail "$(<sidecar.log)"
prints "coterie $version" "${inside[@]}" "$container" /coterie --version

start worker.log "${inside[@]}" --env "COTERIE_ENDPOINT=http://127.0.0.1:$api" "$container" /worker --name one
await worker.log 'leads in term 1'
cat worker.log
