#!/usr/bin/env bash
# The Helm chart, as `helm push` takes it. Its default image is the release's.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"
need_helm

# The name goes into a sed expression and a YAML file.
[[ $publish_registry =~ ^[a-z0-9._:/-]*$ && $publish_registry != *://* ]] ||
  fail "COTERIE_PUBLISH_REGISTRY is '$publish_registry'; give one in lower case, such as registry.example.com/team"

empty_directory "$staging/chart"
cp -R charts/coterie/. LICENSE "$staging/chart"
sed -i "/^image:/,/^$/s|^  repository: .*|  repository: $released_image|" "$staging/chart/values.yaml"
helm package "$staging/chart" --destination "$dist" >/dev/null
