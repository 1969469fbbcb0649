#!/usr/bin/env bash
# Pushes the image and the chart of target/dist, and prints their names and digests as the outputs of a workflow step.
# Log in first, with `skopeo login` and `helm registry login`, or with `docker login`.
#
#   release/push.sh REGISTRY
# shellcheck source=release/common.sh
. "$(dirname "$0")/common.sh"
need skopeo
need_helm

registry=${1:-}
registry=${registry%/}
[[ $registry && $registry != *://* ]] || fail "the registry is '$registry'; give one such as registry.example.com/team"
digest=$(mktemp)
trap 'rm -f "$digest"' EXIT
skopeo copy --quiet --all --digestfile "$digest" "oci-archive:$dist/coterie-$version-image.tar" "docker://$registry/coterie:$version"
printf 'image=%s\nimage_digest=%s\n' "$registry/coterie" "$(<"$digest")"
pushed=$(helm push "$dist/coterie-$version.tgz" "oci://$registry/charts" 2>&1) || fail "$pushed"
printf 'chart=%s\nchart_digest=%s\n' "$registry/charts/coterie" "$(sed -n 's/^Digest: //p' <<<"$pushed")"
