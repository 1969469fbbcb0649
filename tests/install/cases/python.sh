#!/usr/bin/env bash
# The Python SDK from its wheel, its sdist and a git URL.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"
need_venv

serve_files "$dist"
serve_git
start_released_cluster
python3 -m venv venv
# The cache would keep the wheel of an earlier sdist.
export PATH=$home/venv/bin:$PATH PIP_DISABLE_PIP_VERSION_CHECK=1 PIP_NO_CACHE_DIR=1 PIP_COMPILE=0
leads_and_uninstall() {
  elects python "$apps/lead.py"
  pip uninstall --quiet --yes coterie
  refuses "No module named 'coterie'" python -c 'import coterie'
}

documented 'the wheel'
leads_and_uninstall
pip install "$COTERIE_BASE_URL/coterie-$version.tar.gz"
leads_and_uninstall
documented 'from git'
leads_and_uninstall
