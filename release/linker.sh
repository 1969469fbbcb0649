#!/usr/bin/env bash
# Links with the C compiler $COTERIE_CC, and with GCC's unwinder inside the program. Rust's standard library asks for
# libgcc_s.so, which would be the only library that a released program needs besides glibc.
set -euo pipefail

arguments=()
for argument in "$@"; do
  if [ "$argument" = -lgcc_s ]; then arguments+=(-lgcc_eh -lgcc); else arguments+=("$argument"); fi
done
exec "$COTERIE_CC" "${arguments[@]}"
