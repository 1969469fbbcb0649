#!/usr/bin/env bash
# Helm gets the chart from a registry. This case renders it, and the case `kubernetes` installs it.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"

serve_registry
CHECKOUT=$root COTERIE_DIST=$dist documented 'push both' image

helm() { command helm template --kube-version 1.33.0 "${@:2}" >rendered.yaml; }
documented 'from the registry'
grep -E "image: \"?$REGISTRY/coterie:$version" rendered.yaml
grep 'name: clusters.coterie.dev' rendered.yaml

echo "# Its default image is the release's."
helm install coterie "oci://$REGISTRY/charts/coterie" --version "$version"
grep -E "image: \"?$released_image:$version" rendered.yaml

echo '# The registry of a publication becomes that default.'
mkdir published
COTERIE_PUBLISH_REGISTRY=$REGISTRY/other COTERIE_DIST=$home/published "$root/release/parts/chart.sh"
helm install coterie "published/coterie-$version.tgz"
grep -E "image: \"?$REGISTRY/other/coterie:$version" rendered.yaml
