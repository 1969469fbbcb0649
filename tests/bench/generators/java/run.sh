#!/usr/bin/env bash
# Runs the generator that build.sh has built.
built=$(dirname "${BASH_SOURCE[0]}")/../../../../target/java
exec java -cp "$built/coterie-client.jar:$built/generator" Generator "$@"
