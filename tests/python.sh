#!/usr/bin/env bash
# Installs the libraries of a suite in Python, and runs a command with them. A suite is a folder beside this file.
#   python.sh SUITE lint                 ruff, and mypy on the suite's typed sources
#   python.sh SUITE pytest [ARGUMENTS]   the tests, from the suite's folder
#   python.sh SUITE COMMAND…             any other command, from the caller's folder
# COTERIE_BIN: the directory of the programs that are tested. Default: target/debug of this repository.
set -euo pipefail
tests=$(realpath "$(dirname "${BASH_SOURCE[0]}")")
root=${tests%/*}
sdk=$root/client/python store=$root/integrations/patroni
harnesses=$tests/patroni:$tests/sdks:$tests/frameworks:$sdk/tests

usage() { echo 'usage: python.sh frameworks|openapi|page|patroni|released|sdks|soak|tooz lint|pytest|COMMAND…' >&2; exit 2; }
[ $# -ge 2 ] || usage
suite=$1; shift

# A suite's folder in `target`, the arguments of ruff and mypy, and the options of pytest. A timeout is for one test.
linted=(.) typed=() options=()
case $suite in
  frameworks) folder=python ;;
  openapi | page) folder=$suite ;;
  patroni) folder=test-patroni linted+=("$store") typed=("$store/src") options=(--timeout=400) ;;
  # A test that finds no material in the released tree must not pass.
  released) folder=python options=(--timeout=600 -o empty_parameter_set_mark=fail_at_collect) ;;
  sdks) folder=python typed=(.) ;;
  soak) folder=soak typed=(--exclude test_ .) ;;
  # Several tests of tooz wait for an event without a limit of their own.
  tooz) folder=test-tooz typed=(coterie_tooz.py) options=(--timeout=180) ;;
  *) usage ;;
esac
cache=$root/target/$folder
venv=$cache/venv

install() { "$venv/bin/pip" install --quiet --disable-pip-version-check "$@"; }
libraries() { cat "$tests/pyproject.toml" "$sdk/pyproject.toml"; }
store_sources() { cat "$store/pyproject.toml" "$store"/src/{,*/}*.py; }

# The Python SDK's script creates the environment that these suites share with its tests.
[ "$folder" != python ] || "$sdk/test.sh" --version >/dev/null
if ! libraries | cmp --silent - "$venv/$suite.installed"; then
  [ "$folder" = python ] || python3 -m venv --clear "$venv"
  install --group "$tests/pyproject.toml:$suite"
  case $suite in
    patroni | soak) install --editable "$sdk" ;;
    tooz) install --editable "$sdk" --editable "$tests" ;;
  esac
  libraries >"$venv/$suite.installed"
fi

if [[ $suite =~ patroni|soak ]]; then
  # Patroni runs without these variables, so it needs the bytecode of its libraries in the usual place.
  export PYTHONPATH=$tests/$suite:$harnesses PYTHONDONTWRITEBYTECODE=1
  # Not editable, so that Patroni has to discover the store as it does for a user.
  if ! store_sources | cmp --silent - "$venv/store.installed"; then
    install --no-build-isolation "$store"
    store_sources >"$venv/store.installed"
  fi
else
  export PYTHONPYCACHEPREFIX=$cache/pycache
fi

COTERIE_BIN=$(realpath -m "${COTERIE_BIN:-$root/target/debug}")
export COTERIE_BIN PATH=$venv/bin:$PATH
case $1 in
  lint)
    cd "$tests/$suite"
    ruff check --quiet --no-cache "${linted[@]}"
    ruff format --quiet --no-cache --diff "${linted[@]}"
    [ ${#typed[@]} = 0 ] || mypy --config-file ../pyproject.toml --cache-dir "$cache/mypy-$suite" "${typed[@]}"
    ;;
  pytest) cd "$tests/$suite" && exec python -m pytest "${options[@]}" "${@:2}" ;;
  *) exec "$@" ;;
esac
