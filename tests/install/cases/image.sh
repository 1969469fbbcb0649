#!/usr/bin/env bash
# The image, pushed to a registry and pulled again, runs a cluster and the example application.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"
need buildah

refuses 'give one such as' "$root/release/push.sh"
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

prints "coterie $version" "${inside[@]}" "$container" /coterie --version

echo '# The services of the Compose file elect a leader, although the application starts first.'
port=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
IFS=', ' read -ra dev < <(sed -n 's/^ *command: \[\(.*\)\]$/\1/; T; s/0\.0\.0\.0/127.0.0.1/p' "$root/examples/compose/compose.yaml")
inside+=(--env COTERIE_TOKEN=secret --env "COTERIE_ENDPOINT=http://127.0.0.1:$port")
start worker.log "${inside[@]}" "$container" /worker --name one
await worker.log 'cannot join yet'
start sidecar.log "${inside[@]}" "$container" /coterie-sidecar "${dev[@]}" --port "$port"
await worker.log 'leads in term 1'
[ "$(stat -c %u "$files/data")" = 65532 ] && [ -n "$(ls "$files/data")" ] || fail 'the data is not in /data'
cat worker.log
