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
shopt -s nullglob
ln -s "$dist"/*-{amd,arm}64.tar.gz served
ln -s "$staging" served.staging
serve_files served
COTERIE_PUBLISH_URL=$COTERIE_BASE_URL COTERIE_DIST=$home/served "$root/release/parts/krew.sh"
without_urls() { grep -vE ' (uri|homepage): ' "$1"; }
[ ! -e "$dist/coterie.yaml" ] || diff <(without_urls served/coterie.yaml) <(without_urls "$dist/coterie.yaml")

documented 'the plugin'
elects_with kubectl coterie

echo '# Each platform gets its own program.'
enter platforms
serve_stand_in_release
for platform in {linux,darwin}-{amd64,arm64}; do
  KREW_ROOT=$PWD/$platform KREW_OS=${platform%-*} KREW_ARCH=${platform#*-} kubectl krew install --manifest served/coterie.yaml
  prints "coterie for $platform" "$platform/bin/kubectl-coterie"
done
