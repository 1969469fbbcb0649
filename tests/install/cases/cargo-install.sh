#!/usr/bin/env bash
# `cargo install` of both programs, from a registry and from a git URL.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"

serve_crates
serve_git
export PATH=$CARGO_HOME/bin:$PATH
# Optimizing takes a quarter of an hour each time, and shows nothing about the packages.
cargo() { command cargo "$@" --debug; }

leads_and_uninstall() {
  elects_with "$CARGO_HOME/bin/coterie"
  stop_all
  command cargo uninstall coterie-cli coterie-sidecar
}

# The manual has no such command, because crates.io does not have these crates.
cargo install --locked coterie-cli coterie-sidecar
leads_and_uninstall
documented 'from git'
leads_and_uninstall
