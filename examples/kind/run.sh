#!/bin/sh
# Installs Coterie from this checkout in a kind cluster of its own, and shows an elected leader. It pushes to no registry.
#
#   examples/kind/run.sh              create what is missing; pods that already run keep their image
#   examples/kind/run.sh load IMAGE   copy an image of Docker or Podman into the cluster
#   examples/kind/run.sh delete       delete the cluster
#
# Without Docker and Podman, it uses tests/kube, which needs Linux and root.
#
# KIND_EXPERIMENTAL_PROVIDER  docker or podman (default: the first that responds)
# COTERIE_KIND_IMAGE          the image of the node (default: examples/kind/node-image, which is that of kind 0.30.0)
# COTERIE_PROGRAMS            a directory of Linux programs to take instead of compiling them
set -eu

cd "$(dirname "$0")/../.."
name=coterie-quickstart
image=localhost/coterie:dev
state=$PWD/target/kind
kind_minor_min=30
rust_min=$(.github/rust-version.sh)

say() { printf 'kind: %s\n' "$*" >&2; }
fail() { say "$@"; exit 1; }
has() { command -v "$1" >/dev/null; }
lack() { say "$@"; lacking=yes; }

# Sets `provider` to that of the existing cluster, or else to docker, podman or tests/kube.
choose_provider() {
  if [ -e "$state/provider" ]; then provider=$(cat "$state/provider"); return; fi
  for provider in ${KIND_EXPERIMENTAL_PROVIDER:-docker podman}; do
    "$provider" info >/dev/null 2>&1 || continue
    # The package podman-docker installs Podman as `docker`. kind's provider for Docker cannot use that.
    if has podman && "$provider" info 2>/dev/null | grep -q buildahVersion; then provider=podman; fi
    return
  done
  provider=tests/kube
}

# Points every tool at this cluster, whatever the caller's environment names.
isolate() {
  unset HELM_KUBECONTEXT HELM_KUBEAPISERVER HELM_KUBETOKEN HELM_KUBECAFILE HELM_KUBEASUSER HELM_KUBEASGROUPS
  if [ "$provider" = tests/kube ]; then
    KUBECONFIG=$(tests/kube/kube.sh kubeconfig)
    PATH=$(tests/kube/kube.sh bin):$PATH
  else
    KUBECONFIG=$state/kubeconfig
    export KIND_EXPERIMENTAL_PROVIDER="$provider"
  fi
  export KUBECONFIG
}

check_kind() {
  "$provider" info >/dev/null 2>&1 || lack "$provider does not respond: start it"
  has kubectl || lack 'kubectl is missing: https://kubernetes.io/docs/tasks/tools'
  has helm || lack 'Helm is missing: https://helm.sh/docs/intro/install'

  install='https://kind.sigs.k8s.io/docs/user/quick-start/#installation'
  has kind || { lack "kind is missing: $install"; return; }
  minor=$(kind version | sed -n 's/^kind v0\.\([0-9]*\)\..*/\1/p')
  [ "${minor:-$kind_minor_min}" -ge $kind_minor_min ] || lack "kind 0.$minor is older than 0.$kind_minor_min: $install"
}

check_tests_kube() {
  say 'neither Docker nor Podman responds'
  if [ "$(uname -s)" = Linux ]; then
    say 'trying tests/kube, which runs Kubernetes without them'
    tests/kube/kube.sh check || lacking=yes
    can_compile_here || lack "tests/kube also needs Rust $rust_min or newer (https://rustup.rs), a C compiler and strip"
  else
    lacking=yes
  fi
  [ -z "$lacking" ] || say 'to use kind, install or start Docker or Podman, and install kind, kubectl and Helm'
}

# rustup's `cargo` and `rustc` also exist without a toolchain.
has_recent_rust() {
  minor=$("${RUSTC:-rustc}" --version 2>/dev/null | sed -n 's/^rustc 1\.\([0-9]*\).*/\1/p')
  [ "${minor:-0}" -ge "${rust_min#1.}" ] && cargo --version >/dev/null 2>&1
}

# Programs that are compiled here run in a container only if this is Linux.
can_compile_here() {
  [ -n "${COTERIE_PROGRAMS:-}" ] || { [ "$(uname -s)" = Linux ] && has_recent_rust && has cc && has strip && has ldd; }
}

# Writes the image to $state/image.tar.
build_image() {
  if ! can_compile_here; then
    say 'compiling Coterie in a container, without optimization'
    "$provider" build --build-arg PROFILE=debug --tag $image .
    "$provider" save $image >"$state/image.tar"
    return
  fi

  if [ -z "${COTERIE_PROGRAMS:-}" ]; then
    say 'compiling Coterie, without optimization'
    cargo build --bin coterie-sidecar --bin coterie-operator --bin coterie --bin coterie-worker
  fi
  COTERIE_PROGRAMS=${COTERIE_PROGRAMS:-${CARGO_TARGET_DIR:-target}/debug} COTERIE_E2E_DIR=$state tests/e2e/image.sh $image >/dev/null
}

start_cluster() {
  echo "$provider" >"$state/provider"
  if [ "$provider" = tests/kube ]; then
    tests/kube/kube.sh up >/dev/null
  elif kind get clusters 2>/dev/null | grep -qx $name; then
    # The node is stopped after a restart of the engine.
    "$provider" start $name-control-plane >/dev/null
    kind export kubeconfig --name $name
    await 'the API server' kubectl get namespace default
  else
    kind create cluster --name $name --image "${COTERIE_KIND_IMAGE:-$(cat examples/kind/node-image)}" --wait 3m
  fi
}

load_archive() {
  if [ "$provider" = tests/kube ]; then tests/kube/kube.sh load "$1"; else kind load image-archive --name $name "$1"; fi
}

await() { # await WHAT COMMAND…: repeats the command until it succeeds, for three minutes
  what=$1 deadline=$(($(date +%s) + 180)); shift
  until last=$("$@" 2>&1); do
    [ "$(date +%s)" -lt $deadline ] || fail "timed out waiting for $what: $last. Look with: kubectl --kubeconfig '$KUBECONFIG' get pods -A"
    sleep 1 # waits for a condition
  done
}

show_group() { kubectl exec demo-0 -c coterie -- /coterie group workers; }
all_have_joined() { show_group | awk '{ print } /workers-/ { members++ } $2 == "*" { led = 1 } END { exit !(led && members >= 3) }'; }

up() {
  lacking=
  if [ "$provider" = tests/kube ]; then check_tests_kube; else check_kind; fi
  [ -z "$lacking" ] || exit 1

  mkdir -p "$state"
  build_image
  start_cluster
  load_archive "$state/image.tar"

  say 'installing the operator'
  helm upgrade --install coterie charts/coterie --namespace coterie-system --create-namespace \
    --set image.repository=${image%:*} --set image.tag=${image##*:} --wait >/dev/null

  kubectl apply -f examples/manifests/quickstart-cluster.yaml
  kubectl wait --for=condition=Ready --timeout=3m clusters.coterie.dev/demo
  kubectl apply -f examples/manifests/quickstart-deployment.yaml
  await 'a leader' all_have_joined

  printf '\n%s\n\n' "$(show_group)"
  echo 'The pod with the * leads. To continue with docs/quickstart-kubernetes.md, point kubectl at this cluster:'
  echo "  export KUBECONFIG='$KUBECONFIG'"
  [ "$provider" != tests/kube ] || echo "  export PATH='$(tests/kube/kube.sh bin)':\$PATH"
  echo 'To delete the cluster: make kind-delete'
}

load() {
  [ -e "$state/provider" ] || fail 'there is no cluster: make kind'
  archive=$state/loaded.tar
  trap 'rm -f "$archive"' EXIT
  if [ "$provider" = tests/kube ]; then buildah push --quiet "$1" "docker-archive:$archive:$1"; else "$provider" save "$1" >"$archive"; fi
  load_archive "$archive"
}

delete() {
  if [ "$provider" = tests/kube ] && [ -e "$state/provider" ]; then
    tests/kube/kube.sh down
  elif [ "$provider" != tests/kube ] && has kind; then
    kind delete cluster --name $name
  elif [ -e "$state/provider" ]; then
    fail 'kind is missing'
  else
    say 'there is no cluster'
  fi
  rm -rf "$state"
}

choose_provider
isolate
case ${1:-up}/$# in
  up/0) up ;;
  load/2) load "$2" ;;
  delete/1) delete ;;
  *) fail 'usage: examples/kind/run.sh [load IMAGE | delete]' ;;
esac
