#!/usr/bin/env bash
# Lints, compiles and tests the Java SDK, against sidecars that the tests start: ./test.sh [Maven arguments]
# Without arguments, it also installs the SDK into the local Maven repository, and tests examples/spring on PostgreSQL.
# COTERIE_BIN: the directory of `coterie` and `coterie-sidecar`. Default: target/debug.
set -euo pipefail
COTERIE_BIN=$(realpath -m "${COTERIE_BIN:-$(dirname "${BASH_SOURCE[0]}")/../../target/debug}")
cd "$(dirname "${BASH_SOURCE[0]}")"
export COTERIE_BIN COTERIE_SIDECAR=$COTERIE_BIN/coterie-sidecar
export MAVEN_OPTS=${MAVEN_OPTS:--XX:TieredStopAtLevel=1 -XX:+UseSerialGC}

../../tests/sdks/java/build.sh
../../tests/bench/generators/java/build.sh
maven=(flock ../../target/java/lock mvn --batch-mode --no-transfer-progress)
if (($# > 0)); then exec "${maven[@]}" verify "$@"; fi

command -v pg_virtualenv >/dev/null || { echo 'pg_virtualenv is missing: sudo apt-get install postgresql' >&2; exit 1; }
"${maven[@]}" install
exec pg_virtualenv -t "${maven[@]}" --file ../../examples/spring verify "-DargLine=$MAVEN_OPTS"
