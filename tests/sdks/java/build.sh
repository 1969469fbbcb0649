#!/usr/bin/env bash
# Builds the Java SDK and its driver, unless they are up to date.
here=$(dirname "${BASH_SOURCE[0]}")
exec "$here/../../../client/java/build.sh" driver "$here"
