#!/usr/bin/env bash
# The archive of the programs, without the installer.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"

serve_files "$dist"
export ARCH=$host_arch
documented 'by hand'
elects_with ./coterie

# A name lookup that reaches a module of this system's C library ends with a message, and not with a signal.
echo 'hosts: files myhostname mdns4_minimal' >nsswitch.conf
refuses 'coterie: ' unshare --map-root-user --mount --net sh -c \
  'mount --bind nsswitch.conf /etc/nsswitch.conf && ./coterie status --endpoint http://missing.invalid:7300'
