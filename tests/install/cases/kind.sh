#!/usr/bin/env bash
# What `make kind` does on other machines than this one. Scripts stand in for their tools, and each run ends at its first build.
# shellcheck source=tests/install/case.sh
. "$(dirname "$0")/../case.sh"
need buildah

copy_checkout .github Cargo.toml examples/kind
mkdir tools
tool() { printf '#!/bin/sh\n%s\n' "$2" >"tools/$1"; chmod +x "tools/$1"; }
make_kind() { env -u KIND_EXPERIMENTAL_PROVIDER -u RUSTC PATH="$home/tools:$PATH" "$CHECKOUT/examples/kind/run.sh"; }
builds='[ "$1" != build ] || { echo "${0##*/} builds for $KIND_EXPERIMENTAL_PROVIDER"; exit 1; }'
for name in cargo docker helm kind kubectl; do tool $name "$builds"; done
tool podman "$builds; echo 'buildahVersion: 1.41.0'"

echo '# Only a Rust that is new enough compiles outside a container.'
tool rustc "echo rustc $("$root/.github/rust-version.sh").0"
refuses 'cargo builds for docker' make_kind
for rustc in 'echo rustc 1.85.0' 'exit 1'; do
  tool rustc "$rustc"
  refuses 'docker builds for docker' make_kind
done

echo '# Podman under the name docker gets the provider for Podman.'
tool docker 'exec podman "$@"'
refuses 'podman builds for podman' make_kind

echo "# The image's user starts its programs, whatever umask and library path they were packed with."
printf '[storage]\ndriver = "vfs"\ngraphroot = "%s/store"\nrunroot = "%s/run"\n' "$home" "$home" >storage.conf
export CONTAINERS_STORAGE_CONF=$home/storage.conf KIND_EXPERIMENTAL_PROVIDER=buildah BUILDAH_ISOLATION=chroot
mkdir libraries programs
cp --dereference "$(cc -print-file-name=libgcc_s.so.1)" libraries
(
  umask 027
  for program in coterie coterie-{operator,sidecar,worker}; do
    cc -x c - -Wl,--no-as-needed -lgcc_s -o "programs/$program" <<<'int puts(const char *); int main(void) { puts("started"); }'
  done
  LD_LIBRARY_PATH=$home/libraries COTERIE_PROGRAMS=$home/programs COTERIE_E2E_DIR=$home/image "$root/tests/e2e/image.sh" localhost/packed:1
)
prints started buildah run "$(buildah from --pull-never localhost/packed:1)" /coterie-operator
