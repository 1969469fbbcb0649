#!/usr/bin/env bash
# Builds a program of an earlier commit: build.sh COMMIT PROGRAM. It goes to target/released/COMMIT, and the commit's files to
# `source` in that directory. The build shares the compiled dependencies of target/debug.
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/../.."

commit=${1:?usage: build.sh COMMIT PROGRAM} program=${2:?usage: build.sh COMMIT PROGRAM}
directory=$PWD/target/released/$commit
[ -d "$directory" ] || rm -f "$directory"
tests/released/extract.sh "$commit" "$directory/source"

# Cargo keeps a workspace's crates apart for each path of a wrapper. Without one, it could take this tree's crates for the commit's.
printf '#!/bin/sh\nexec "$@"\n' >"$directory/wrapper"
chmod +x "$directory/wrapper"
CARGO_BUILD_BUILD_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}")
export CARGO_BUILD_BUILD_DIR RUSTC_WORKSPACE_WRAPPER=$directory/wrapper CARGO_PROFILE_DEV_DEBUG=false CARGO_INCREMENTAL=0

# Dependencies are shared if they have this tree's settings and features. Naming any example adds the dev-dependencies' features.
mapfile -t settings < <(sed -n '/^\[profile.dev.package\]/,/^$/{/^coterie/d;s/^\([^#].* = .*\)/--config=profile.dev.package.\1/p}' Cargo.toml)
settings+=(--config=profile.dev.package.{openraft,coterie-replication}.opt-level=1)
cd "$directory/source"
# The releases' ICU crates add a feature to `syn`, so every user of a macro would be compiled again. No sidecar uses those crates.
"${CARGO:-cargo}" update --quiet idna_adapter --precise "$(sed -n '/^name = "idna_adapter"/{n;s/.*"\(.*\)"/\1/p}' "$OLDPWD/Cargo.lock")"
"${CARGO:-cargo}" build --locked --workspace --bin "$program" --example stall --target-dir target "${settings[@]}"
mv "target/debug/$program" "$directory/$program"
