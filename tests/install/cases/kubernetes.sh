#!/usr/bin/env bash
# The chart and the image of the release run a Cluster on the Kubernetes of tests/kube, and its application elects a leader.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"

kube=$root/tests/kube/kube.sh
"$kube" check || skip 'tests/kube cannot run here: see tests/kube/kube.sh check'
KUBECONFIG=$("$kube" kubeconfig)
export KUBECONFIG
[ ! -e "$KUBECONFIG" ] || fail 'the cluster of tests/kube is in use: tests/kube/kube.sh down'
trap 'stop_all; "$kube" down' EXIT
"$kube" up

serve_registry
CHECKOUT=$root COTERIE_DIST=$dist documented 'push both' image
# The nodes have network namespaces of their own, and cannot reach this machine's loopback.
skopeo copy --quiet "docker://$REGISTRY/coterie:$version" "docker-archive:image.tar:$REGISTRY/coterie:$version"
"$kube" load "$home/image.tar"

documented 'from the registry' chart
sed "s|$image:|$REGISTRY/coterie:|" "$root/examples/manifests/cluster.yaml" | kubectl apply -f -
kubectl wait --for=condition=Ready --timeout=5m clusters.coterie.dev/orders partitiongroups.coterie.dev/data

deadline=$((SECONDS + 60))
until kubectl logs --selector app=orders --container app --tail 100 | grep 'leads in term'; do
  [ $SECONDS -lt $deadline ] || fail "no application leads: $(kubectl get pods)"
  sleep 1
done
