#!/usr/bin/env bash
# The TypeScript SDK as a package of npm.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"
command -v npm >/dev/null || fail 'Node.js 20 or newer is missing: https://nodejs.org'

cd client/typescript || exit
log=$(npm pack --pack-destination "$dist" 2>&1) || fail "$log"
