# shellcheck shell=bash
# Sourced from this directory.

venv() { # venv REQUIREMENTS: prints the directory of the programs of an environment that has them
  local directory=$PWD/../target/site-tools/${1%.txt}
  if ! cmp -s "$1" "$directory/installed.txt"; then
    python3 -m venv --clear "$directory" &&
      "$directory/bin/pip" install --quiet --disable-pip-version-check --requirement "$1" >&2 &&
      cp "$1" "$directory/installed.txt" || return
  fi
  echo "$directory/bin"
}
