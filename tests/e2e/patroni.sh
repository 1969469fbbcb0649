#!/usr/bin/env bash
# Builds the image of integrations/patroni, and prints its path as a docker-archive. This machine's PostgreSQL, as Debian or Ubuntu
# install it, and the `python3` in PATH replace the Dockerfile's base images and its RUN steps, so no image registry is needed.
#
# COTERIE_E2E_DIR  where the archive is kept (default target/e2e)
set -euo pipefail
# The image's user owns none of its files.
umask 022

root=$(cd "$(dirname "$0")/../.." && pwd)
dir=$(realpath -m "${COTERIE_E2E_DIR:-${CARGO_TARGET_DIR:-$root/target}/e2e}")
archive=$dir/patroni.tar
context=$dir/patroni
base=$context/base

say() { printf 'patroni: %s\n' "$*" >&2; }
# shellcheck source=tests/e2e/builder.sh
. "$root/tests/e2e/builder.sh"
initdb=$(compgen -G '/usr/lib/postgresql/*/bin/initdb' | sort -V | tail -n 1) ||
  { say 'PostgreSQL is missing: sudo apt-get install postgresql'; exit 1; }
postgresql=${initdb%/bin/initdb}

cd "$root"
sources=({client/python,integrations/patroni}/{src,pyproject.toml} integrations/patroni/Dockerfile tests/e2e/patroni.sh)
if [ -e "$archive" ] && [ -z "$(find "${sources[@]}" -newer "$archive" -type f -print -quit)" ]; then
  say "$archive is up to date"; echo "$archive"; exit
fi
rm -rf "$context"; mkdir -p "$base/etc"
trap 'rm -rf "$context"' EXIT

say 'gathering PostgreSQL and Python'
read -r python library < <(python3 -c 'import os, sys, sysconfig
print(os.path.realpath(sys.executable), os.path.realpath(sysconfig.get_path("stdlib")))')
files=("$postgresql" "${postgresql/lib/share}" "$python" "$library" /bin/sh /usr/bin/locale /usr/lib/locale/C.utf8 /usr/share/zoneinfo/UTC)
tar -C / -c --dereference --exclude={'llvmjit*',bitcode,'config-3*',man,site-packages,test} "${files[@]#/}" | tar -C "$base" -x
libraries=$(LD_LIBRARY_PATH='' ldd "$postgresql"/bin/* "$library"/lib-dynload/*.so "$python" | grep -oE '\s/[^ ]+' | sort -u)
# Wheels also name the parts that glibc has since absorbed.
for file in $libraries /etc/ld.so.cache "/lib/$(uname -m)-linux-gnu"/lib{pthread.so.0,dl.so.2,rt.so.1}; do install -D "$file" "$base$file"; done
echo 'postgres:x:999:999::/tmp:/bin/sh' >"$base/etc/passwd"
install -d -m 1777 "$base/tmp" "$base/var/run/postgresql"

say 'installing Patroni'
tests/python.sh patroni pip --python "$python" install --quiet --disable-pip-version-check --target "$base/opt/patroni" \
  'patroni[psycopg3]' ./client/python ./integrations/patroni >&2

cat - <(sed -n '/^ENV PATH=/,$p' integrations/patroni/Dockerfile) >"$context/Dockerfile" <<BASE
FROM scratch
COPY base/ /
ENV PATH=$postgresql/bin:/usr/bin:/bin PYTHONPATH=/opt/patroni LANG=C.UTF-8
BASE
build_archive "$context" localhost/coterie-patroni:15 "$archive"
say "$archive: $(du -h "$archive" | cut -f1)"
echo "$archive"
