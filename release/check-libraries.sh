#!/usr/bin/env bash
# Fails if a program needs more than docs/install.md promises: no library for `coterie`, and for the others only glibc, at
# the version in settings.sh.
#
#   release/check-libraries.sh ABSOLUTE_PATH…
# shellcheck source=release/common.sh
. "$(dirname "$0")/common.sh"
need readelf binutils
export LC_ALL=C

for program in "$@"; do
  libraries=$(readelf --dynamic "$program" | sed -n 's/.*(NEEDED).*\[\(.*\)\]/\1/p')
  for library in $libraries; do
    [ "${program##*/}" != coterie ] || fail "$program needs $library, but must be linked statically"
    case $library in
      libc.so.6 | libm.so.6 | libdl.so.2 | libpthread.so.0 | librt.so.1 | ld-linux-*) ;;
      *) fail "$program needs $library, which is not part of glibc" ;;
    esac
  done
  if [ -z "$libraries" ] && grep --quiet --fixed-strings /etc/nsswitch.conf "$program"; then
    fail "$program contains glibc, which crashes when a name lookup loads another version's modules: link it with musl"
  fi
  newest=$({ echo "$glibc"; readelf --version-info "$program" | sed -n 's/.*Name: GLIBC_\([0-9.]*\) .*/\1/p'; } | sort -V | tail -n 1)
  [ "$newest" = "$glibc" ] || fail "$program needs glibc $newest, but a release must run on $glibc: build it on Debian 12"
done
