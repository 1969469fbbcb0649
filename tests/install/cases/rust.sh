#!/usr/bin/env bash
# The Rust SDK from a registry and from a git URL.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"

serve_crates
serve_git
start_released_cluster

new_package() { enter "$1"; cargo init --quiet --vcs none --name app; cp "$apps/lead.rs" src/main.rs; }
leads() { cargo build; elects "$CARGO_TARGET_DIR/debug/app"; }

new_package registry
add_sdk_from_registry
leads

new_package git
documented 'from git'
leads
