#!/usr/bin/env bash
# Runs the numbered steps of docs/quickstart-kubernetes.md as they are written, on kind. It pulls the images of kind and Python.
set -euo pipefail

cd "$(dirname "$0")/../.."
page=docs/quickstart-kubernetes.md

fail() { echo "kind.sh: $*" >&2; exit 1; }

step() { # step HEADING: runs the sh blocks below the heading, and keeps their output in `output`
  local script
  script=$(awk -v heading="## $1" '/^## / { here = $0 == heading } /^```/ { sh = $0 == "```sh"; next } here && sh' "$page")
  [ -n "$script" ] || fail "$page has no commands below '$1'"
  echo "=== $1"
  output=$(bash -euo pipefail -c "${script//docker build/${engine:-docker} build}")
  echo "$output"
}

leader() { awk '$2 == "*" { print $3 }' <<<"$output"; }

[ ! -e target/kind ] || fail 'the cluster of the quick start exists; delete it first: make kind-delete'
trap 'examples/kind/run.sh delete' EXIT

# Nothing may write to the caller's kubeconfig.
export KUBECONFIG=$PWD/target/kind/callers-kubeconfig
step "1. Create the cluster"
[ ! -e "$KUBECONFIG" ] || fail "make kind wrote to the caller's kubeconfig"
first=$(leader)
[[ $first = workers-* ]] || fail 'make kind shows no leader'

step "1. Create the cluster"
[ "$(leader)" = "$first" ] || fail 'a second run changed the leader'
eval "$(grep '^  export ' <<<"$output")"
engine=$(<target/kind/provider)
[ "$engine" != tests/kube ] || engine=buildah

step "2. See what runs"
[ "$(leader)" = "$first" ] || fail "$first does not lead"

step "3. Delete the leader's pod"
[[ $(leader) = workers-* && $(leader) != "$first" ]] || fail 'no other pod leads'

step "4. Deploy your own application"
deadline=$((SECONDS + 60))
until leads=$(kubectl logs --selector app=my-app --container app | grep 'leads in term' | sort -u); do
  [ $SECONDS -lt $deadline ] || fail 'no pod of my-app leads'
  sleep 1 # waits for a condition
done
echo "$leads"
[ "$(wc -l <<<"$leads")" -eq 1 ] || fail 'several pods of my-app have led'

step "5. Clean up"
trap - EXIT
[ "$engine" = buildah ] || ! "$engine" ps --all | grep coterie-quickstart || fail 'the node still exists'
echo '1 passed, 0 failed'
