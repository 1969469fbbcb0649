#!/usr/bin/env bash
# The Helm chart, as `helm push` takes it. Its default image is the release's.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"
need_helm

empty_directory "$staging/chart"
cp -R charts/coterie/. LICENSE "$staging/chart"
helm package "$staging/chart" --destination "$dist" >/dev/null
