#!/usr/bin/env bash
# The store for Patroni from its wheel and its sdist. Patroni must discover it, and read a key through it.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"
need_venv

serve_files "$dist"
start_released_cluster
python3 -m venv venv
# The cache would keep the wheel of an earlier sdist.
export PATH=$home/venv/bin:$PATH PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1 PIP_COMPILE=0
echo '{scope: shop, coterie: {}}' >patroni.yaml
programs/coterie map put patroni /service/shop/config '{"ttl": 45}'
show_config() { patronictl --config-file patroni.yaml show-config; }

documented 'the wheels'
prints 'ttl: 45' show_config
pip uninstall --quiet --yes coterie-patroni
refuses 'Can not find suitable configuration' show_config

pip install "$COTERIE_BASE_URL/coterie_patroni-$version.tar.gz"
prints 'ttl: 45' show_config
pip uninstall --quiet --yes coterie
refuses "install Coterie's Python SDK" show_config
