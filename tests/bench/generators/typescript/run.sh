#!/bin/sh
# Runs the load generator that build.sh has built.
exec node "$(dirname "$0")/../../../../target/typescript/generator/generator.js" "$@"
