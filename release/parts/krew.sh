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
  shortDescription: Inspect Coterie's groups, locks and queues
  description: |
    The command line of Coterie, which gives applications leader election,
    membership, locks, maps, task queues and messages through a sidecar.
  caveats: |
    The plugin connects to a sidecar, not to the Kubernetes API. Forward its port:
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
