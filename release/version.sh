#!/usr/bin/env bash
# Keeps the copies of the version equal to the one in Cargo.toml.
#
#   release/version.sh --check    name every copy that differs
#   release/version.sh X.Y.Z      set the version and its copies
# shellcheck source=release/common.sh
. "$(dirname "$0")/common.sh"

number='[0-9]+\.[0-9]+\.[0-9]+'
npm_version='"name": "@coterie/client",\s*"version": "'
# Pairs of a file and the text that precedes a copy in it, as an extended regular expression. It may span lines.
copies=(
  Cargo.toml '\nversion = "'
  Cargo.toml '\ncoterie-[^\n]* version = "='
  charts/coterie/Chart.yaml '\nversion: '
  charts/coterie/Chart.yaml '\nappVersion: '
  client/python/pyproject.toml '\nversion = "'
  integrations/patroni/pyproject.toml '\nversion = "'
  client/typescript/package.json "$npm_version"
  client/typescript/package-lock.json "$npm_version"
  examples/node/package-lock.json "$npm_version"
  docs/install.md '(at version |coterie[-:@ ]|coterie-client-|coterie_patroni-|coterie-sidecar |@v|--version |--tag v)'
  docs/releasing.md 'VERSION='
)
# Stored manifests of earlier releases keep their version.
while read -r file; do copies+=("$file" "$image:"); done < <(git grep -lE "$image:$number" -- docs examples tests/e2e)
while read -r file; do
  copies+=("$file" '<artifactId>coterie-[a-z-]+</artifactId>\s*<version>')
done < <(git grep -l '<artifactId>coterie-' -- '*pom.xml' '*.md')

rewrite() { # rewrite FILE PREFIX VERSION: prints the file with that version. Go's v0.0.0 means "no version".
  sed -znE "\\#$2$number#!q1" "$1" || fail "$1 has no version after '$2': correct the list in release/version.sh"
  sed -zE "s#@v0\.0\.0#@vNONE#g; s#($2)$number#\1$3#g; s#@vNONE#@v0.0.0#g" "$1"
}

if [ "${1:-}" = --check ]; then
  stale=
  for ((i = 0; i < ${#copies[@]}; i += 2)); do
    text=$(rewrite "${copies[i]}" "${copies[i + 1]}" "$version")
    [ "$text" = "$(<"${copies[i]}")" ] || stale+=" ${copies[i]}"
  done
  [ -z "$stale" ] || fail "Cargo.toml has version $version, and these files another:$stale. Run: make version"
  exit
fi

# Python, Go and Cargo spell pre-releases differently, so there are none.
[[ $# = 1 && $1 =~ ^(0|[1-9][0-9]*)(\.(0|[1-9][0-9]*)){2}$ ]] || fail "the version is '$*'; give three numbers, such as $version"
for ((i = 0; i < ${#copies[@]}; i += 2)); do
  text=$(rewrite "${copies[i]}" "${copies[i + 1]}" "$1")
  [ "$text" = "$(<"${copies[i]}")" ] || printf '%s\n' "$text" >"${copies[i]}"
done
git ls-files '*Cargo.lock' | while read -r lock; do "$cargo" update --quiet --workspace --manifest-path "${lock%.lock}.toml"; done
say "the version is $1"
