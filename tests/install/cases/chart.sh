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

echo '# Flux appends a digest to the version, and the labels stay valid.'
command helm package "$root/charts/coterie" --version "$version+0123456789ab" --destination flux
helm install coterie flux/*.tgz
prints "helm.sh/chart: \"coterie-${version}_0123456789ab\"" grep -m 1 helm.sh/chart rendered.yaml
! grep -F +0123456789ab rendered.yaml || fail 'a label has a plus sign'

echo '# A tag of digits keeps its spelling, or is refused with the fix.'
for tag in 0 7654321 0123456 123456789012345678; do
  helm install coterie "$root/charts/coterie" --set "image.tag=$tag,sidecar.image.tag=20261231"
  grep -E "image: \"?localhost/coterie:$tag\"?$" rendered.yaml
  grep -E 'localhost/coterie:20261231"?$' rendered.yaml
done
echo 'image: {tag: 0123456}' >values.yaml
refuses 'quote it' helm install coterie "$root/charts/coterie" --values values.yaml
