#!/usr/bin/env bash
# The archive of the programs, without the installer.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"

serve_files "$dist"
export ARCH=$host_arch
documented 'by hand'
elects_with ./coterie
