#!/usr/bin/env bash
# The programs for arm64, under emulation.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"

archive=$dist/coterie-$version-linux-arm64.tar.gz
[ -e "$archive" ] || skip 'the release has no programs for arm64'
need qemu-aarch64-static qemu-user-static

tar -xzf "$archive"
# The kernel may not know the emulator, so `coterie up` starts the sidecar through a script.
printf '#!/bin/sh\nexec qemu-aarch64-static -L /usr/aarch64-linux-gnu "%s" "$@"\n' "$home/coterie-sidecar" >emulated-sidecar
chmod +x emulated-sidecar
prints "coterie-sidecar $version" ./emulated-sidecar --version
export COTERIE_SIDECAR=$home/emulated-sidecar
start_cluster qemu-aarch64-static ./coterie

# `coterie lead` starts itself again, which needs the kernel to know the emulator. The example application does not.
start worker.log qemu-aarch64-static -L /usr/aarch64-linux-gnu "$staging/programs/arm64/coterie-worker" --name one
await worker.log 'leads in term 1'
cat worker.log
