#!/usr/bin/env bash
# The Go SDK from a module proxy and from a git URL.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"
need_go

serve_files "$dist"
serve_git
start_released_cluster

# The dependencies come from this machine's module cache, so Go asks no server about coterie.dev.
enter dependencies
cp "$root"/client/go/go.{mod,sum} .
go mod download
go mod graph >/dev/null
GOMODCACHE=$(go env GOMODCACHE)
export GOPROXY=file://$GOMODCACHE/cache/download GOSUMDB=off GOFLAGS='-modcacherw -buildvcs=false'

# With a module cache of its own, Go would compile gRPC again, which takes minutes. So the case removes what it adds to this one.
forget_sdk() {
  local clone
  rm -rf "${GOMODCACHE:?}"/{,cache/download/}{coterie.dev,127.0.0.1/coterie.git}
  for clone in "$GOMODCACHE"/cache/vcs/*.info; do
    if grep -qs '//127.0.0.1/coterie' "$clone"; then rm -rf "${clone%.info}"{,.info,.lock}; fi
  done
}
# Go caches its index of a module by path, and this version's files differ from run to run.
export GODEBUG=goindex=0
trap 'stop_all; forget_sdk' EXIT
forget_sdk

new_module() { enter "$1"; go mod init app; cp "$apps/lead.go" .; }
leads() { go build; elects ./app; }

new_module proxy
documented 'the proxy'
leads

new_module git
export GIT_PATH=127.0.0.1/coterie.git
export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=url.$GIT_URL.insteadOf GIT_CONFIG_VALUE_0=https://${GIT_PATH%.git}
documented 'from git'
leads

echo '# Both ways give the same files.'
diff -r "$GOMODCACHE/coterie.dev/client/go@v$version" "$GOMODCACHE/$GIT_PATH/client/go@v$version"
