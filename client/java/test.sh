#!/usr/bin/env bash
# Lints, compiles and tests the Java SDK, against sidecars that the tests start: ./test.sh [Maven arguments]
# COTERIE_BIN: the directory of `coterie` and `coterie-sidecar`. Default: target/debug.
set -euo pipefail
COTERIE_BIN=$(realpath -m "${COTERIE_BIN:-$(dirname "${BASH_SOURCE[0]}")/../../target/debug}")
cd "$(dirname "${BASH_SOURCE[0]}")"
export COTERIE_BIN COTERIE_SIDECAR=$COTERIE_BIN/coterie-sidecar
export MAVEN_OPTS=${MAVEN_OPTS:--XX:TieredStopAtLevel=1 -XX:+UseSerialGC}

../../tests/sdks/java/build.sh
../../tests/bench/generators/java/build.sh
exec flock ../../target/java/lock mvn --batch-mode --no-transfer-progress verify "$@"
