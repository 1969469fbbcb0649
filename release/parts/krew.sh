#!/usr/bin/env bash
# The manifest with which krew installs the command line as `kubectl coterie`.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"

arches=$(staged_arches)
{
  cat <<EOF
apiVersion: krew.googlecontainertools.github.com/v1alpha2
kind: Plugin
metadata:
  name: coterie
spec:
  version: v$version
  homepage: $(sed -n 's/^home: //p' charts/coterie/Chart.yaml)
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
  for arch in $arches; do
    archive=coterie-$version-linux-$arch.tar.gz
    [ -e "$dist/$archive" ] || fail "$archive is missing: make dist-archives"
    cat <<EOF
    - selector:
        matchLabels: {os: linux, arch: $arch}
      uri: $base_url/$archive
      sha256: "$(sha256sum <"$dist/$archive" | cut -d ' ' -f 1)"
      bin: coterie
EOF
  done
} >"$dist/coterie.yaml"
