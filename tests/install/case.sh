# shellcheck shell=bash disable=SC2034
# What every case sources first. It leaves the case in its empty directory, and stops the case's processes at the end.
# shellcheck source=release/common.sh
. "$(dirname "${BASH_SOURCE[0]}")/../../release/common.sh"
# shellcheck source=tests/install/servers.sh
. tests/install/servers.sh

case_name=$(basename "$0" .sh)
apps=$root/tests/install/apps
# What is costly to make, and stays for the next run.
cache=$target/install
home=${SCRATCH:?run the case through tests/install/run.sh}/$case_name
# The settings of tests/kube say where its Helm and its Kubernetes are.
for variable in "${!COTERIE_@}"; do [[ $variable = COTERIE_KUBE_* ]] || unset "$variable"; done
PATH=$PATH:$(tests/kube/kube.sh bin)
cd "$home" || exit

skip() { echo "SKIPPED: $*"; exit 77; }
enter() { mkdir "$home/$1"; cd "$home/$1" || exit; }

copy_checkout() { # copy_checkout PATH…: sets CHECKOUT to a copy of those sources, in which nothing is built
  CHECKOUT=$home/checkout
  mkdir "$CHECKOUT"
  (cd "$root" && git ls-files -z -- "$@" | xargs -0 cp --parents --no-dereference --target-directory "$CHECKOUT")
}

path_of() { # path_of TOOL…: prints a PATH that has only those tools
  local directory tool
  directory=$(mktemp -d "$home/path.XXXXXX")
  for tool in "$@"; do ln --symbolic "$(command -v "$tool")" "$directory"; done
  echo "$directory"
}

# Runs the commands of the block of docs/install.md that is marked `tested-by: tests/install/cases/CASE.sh WORDS`.
documented() { # documented WORDS [CASE]
  local marker="<!-- tested-by: tests/install/cases/${2:-$case_name}.sh $1 -->" commands command began
  commands=$(awk -v marker="$marker" '
    $0 == marker { found = 1; next }
    found && $0 == "```" { exit }
    found && (continued || sub(/^\$ /, "")) { continued = sub(/\\$/, ""); printf "%s%s", $0, continued ? "" : "\n" }
  ' "$root/docs/install.md")
  [ -n "$commands" ] || fail "docs/install.md has no commands after $marker"
  while read -r -u 3 command; do
    echo "\$ $command"
    began=$SECONDS
    eval "$command"
    echo "($((SECONDS - began)) s)"
  done 3<<<"$commands"
}

prints() { # prints TEXT COMMAND…: the command succeeds, and prints that text
  local output
  output=$("${@:2}" 2>&1) || fail "'${*:2}' failed: $output"
  [[ $output = *"$1"* ]] || fail "'${*:2}' did not print '$1', but: $output"
  echo "$1"
}

refuses() { # refuses TEXT COMMAND…: the command fails, and prints that text
  local output
  if output=$("${@:2}" 2>&1); then fail "'${*:2}' succeeded: $output"; fi
  [[ $output = *"$1"* ]] || fail "'${*:2}' did not print '$1', but: $output"
  echo "$output"
}

start_cluster() { # start_cluster COTERIE…: runs its `up`, and exports the first member's endpoint
  local log
  log=$(mktemp "$home/up.XXXXXX")
  start "$log" "$@" --json up --api-port 0
  await "$log" '"event":"ready"'
  COTERIE_ENDPOINT=$(grep -m 1 '"event":"ready"' "$log" | jq -r '.members[0].api')
  export COTERIE_ENDPOINT
}

start_released_cluster() { # for the cases that install only an SDK
  mkdir "$home/programs"
  tar -xzf "$dist/coterie-$version-linux-$host_arch.tar.gz" -C "$home/programs"
  start_cluster "$home/programs/coterie"
}

elections=0
elects() { # elects COMMAND…: the command joins the new group $GROUP, and leads it
  elections=$((elections + 1))
  GROUP=installed-$elections prints 'leads in term 1' timeout 60 "$@"
}

elects_with() { # elects_with COTERIE…: starts a cluster with that command line, and leads a group in it
  start_cluster "$@"
  # shellcheck disable=SC2016
  elects "$@" lead installed -- sh -c 'echo "leads in term $COTERIE_TERM"'
}
