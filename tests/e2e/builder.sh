# shellcheck shell=bash
# Builds images with whichever of Docker, Podman and Buildah works here. The script that sources this defines `say`.

builder=
for candidate in ${KIND_EXPERIMENTAL_PROVIDER:-docker podman buildah}; do
  if "$candidate" info >/dev/null 2>&1; then builder=$candidate; break; fi
done
[ -n "$builder" ] || { say 'start Docker, or install Podman or Buildah: sudo apt-get install --no-install-recommends buildah'; exit 1; }

build_archive() { # build_archive DIRECTORY IMAGE ARCHIVE: builds the directory's Dockerfile into a docker-archive
  local old; old=$("$builder" images --quiet --no-trunc "$2" 2>/dev/null || true)
  rm -f "$3.new"
  "$builder" build --quiet --tag "$2" "$1" >/dev/null
  if [ "$builder" = buildah ]; then buildah push --quiet "$2" "docker-archive:$3.new:$2"; else "$builder" save "$2" >"$3.new"; fi
  mv "$3.new" "$3"

  # The image that had this name before stays if a container uses it.
  [ "$old" = "$("$builder" images --quiet --no-trunc "$2")" ] || "$builder" rmi "$old" >/dev/null 2>&1 || true
}
