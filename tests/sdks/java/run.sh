#!/usr/bin/env bash
# Runs the driver that build.sh has built.
built=$(dirname "${BASH_SOURCE[0]}")/../../../target/java
exec java -XX:TieredStopAtLevel=1 -XX:+UseSerialGC -cp "$built/coterie-client.jar:$built/driver" Driver "$@"
