#!/usr/bin/env bash
# The installer, with this release's base URL as its default, if it has one.
# shellcheck source=release/common.sh
. "$(dirname "$0")/../common.sh"

# The URL goes into a script, a sed expression and a YAML file.
[[ -z $base_url || $base_url =~ ^(https?|file)://[A-Za-z0-9._~:/@%+=-]+$ ]] || fail "the base URL is '$base_url'; give an http, https or file URL without a query"
sed "s|^default_base_url=.*|default_base_url='$base_url'|; s|^glibc=.*|glibc=$glibc|; s|^macos=.*|macos=$macos|" release/install.sh >"$dist/install.sh"
chmod +x "$dist/install.sh"
