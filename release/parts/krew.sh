#!/usr/bin/env bash
# The manifest with which krew installs the command line as `kubectl coterie`.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"

if [ -z "$base_url" ]; then
  rm -f "$dist/coterie.yaml"
  say 'SKIPPED, the manifest names the URL of each archive: set COTERIE_PUBLISH_URL'
  exit
fi
platforms=$(staged_platforms)
{
  cat <<EOF
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: coterie
spec:
  version: v$version
  homepage: ${base_url%/releases/download/*}
  shortDescription: Inspect, check and operate Coterie clusters
  description: |
    The command line of Coterie, which gives applications leader election,
    membership, locks, maps, task queues and messages through a sidecar.
    It shows a Cluster's quorum, leaders and logs, checks it and names the fix
    for each problem, writes a support archive, and hibernates and resumes it.
  caveats: |
    Commands without --namespace, such as maps and locks, ask one sidecar.
    Forward its port first:
      kubectl port-forward POD 7300
  platforms:
EOF
  for platform in $platforms; do
    archive=coterie-$version-$platform.tar.gz
    [ -e "$dist/$archive" ] || fail "$archive is missing: make dist-archives"
    cat <<EOF
    - selector:
        matchLabels: {os: ${platform%-*}, arch: ${platform#*-}}
      uri: $base_url/$archive
      sha256: "$(sha256sum <"$dist/$archive" | cut -d ' ' -f 1)"
      bin: coterie
EOF
  done
} >"$dist/coterie.yaml"
