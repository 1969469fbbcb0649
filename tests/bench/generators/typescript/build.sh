#!/bin/sh
# Builds the TypeScript SDK and the load generator.
here=$(dirname "$0")
exec "$here/../../../../client/typescript/build.sh" "$here"
