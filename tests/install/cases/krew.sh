#!/usr/bin/env bash
# krew installs the command line as a plugin of kubectl.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"
need_go

command -v kubectl >/dev/null || fail 'kubectl is missing: tests/kube/kube.sh build'
[ -x "$cache/krew/krew" ] || GOBIN=$cache/krew go install sigs.k8s.io/krew/cmd/krew@v0.4.3
export KREW_ROOT=$home/krew KREW_NO_UPGRADE_CHECK=1
export PATH=$KREW_ROOT/bin:$home/bin:$PATH
mkdir bin
ln -s "$cache/krew/krew" bin/kubectl-krew

# The manifest of a release that is served from loopback.
mkdir served
ln -s "$dist"/*-linux-*.tar.gz served
ln -s "$staging" served.staging
serve_files served
COTERIE_PUBLISH_URL=$COTERIE_BASE_URL COTERIE_DIST=$home/served "$root/release/parts/krew.sh"
diff <(grep -v ' uri: ' served/coterie.yaml) <(grep -v ' uri: ' "$dist/coterie.yaml")

documented 'the plugin'
elects_with kubectl coterie
