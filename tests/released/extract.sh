#!/usr/bin/env bash
# Writes the files of an earlier commit into a directory: extract.sh COMMIT DIRECTORY. Run it in the repository.
set -euo pipefail

git cat-file -e "$1^{commit}" 2>/dev/null || { echo "commit $1 is missing: git fetch --unshallow" >&2; exit 1; }
mkdir -p "$2"
git archive "$1" | tar -x -C "$2"
