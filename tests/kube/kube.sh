#!/usr/bin/env bash
# A real Kubernetes of several nodes on one Linux machine, without Docker and without a registry.
#
# Every node is a network namespace with its own containerd, kubelet and kube-proxy. etcd, the control plane and CoreDNS
# have a namespace of their own (`control`), so that every node can be cut off or killed and the API server stays.
# Volumes are `local` volumes, bound to their node and created in advance; fsGroup works on them.
#
#   kube.sh check              report missing prerequisites (installs nothing)
#   kube.sh build              get the Kubernetes binaries (once; about 8 minutes on 2 cores, or 1 from conda-forge)
#   kube.sh up [NODES]         start the cluster (about 10 s) and print its nodes; default 3, one zone each
#   kube.sh down               stop everything that `up` started and remove its state
#   kube.sh nodes              print the names of the nodes, one per line
#   kube.sh kubeconfig         print the path of the kubeconfig; kube.sh bin: the directory of kubectl and helm
#   kube.sh load FILE.tar      import a docker-archive image on every node
#   kube.sh volumes [SIZE]     create another set of empty volumes on every node, or one of SIZE (1Mi to 999Mi) that can fill up
#   kube.sh cut N | heal N     disconnect or reconnect node N; `control` stands for the API server and DNS
#   kube.sh enforce            start enforcing NetworkPolicies with kube-router (built once; about 3 minutes; needs ipset)
#   kube.sh kill N | start N   power node N off (no connection is closed gracefully), or on
#   kube.sh pid CONTAINER      print the PID of a container's first process (pass its ID without `containerd://`)
#   kube.sh logs [NAME]        print the last lines of all logs, or one daemon's whole log
#
# COTERIE_KUBE_FROM     `source` (default) compiles the Go modules; `conda` takes older versions from conda-forge, with micromamba
# COTERIE_KUBE_CACHE    the directory for the built binaries   (default ~/.cache/coterie-kube)
# COTERIE_KUBE_VOLUMES  how many volumes a set has, per node   (default 12)
set -euo pipefail

FROM=${COTERIE_KUBE_FROM:-source} ROUTER=2.1.0
# Without cgroupsPerQOS, the kubelet can panic in its code for resizing pods, which Coterie does not use
# (https://github.com/kubernetes/kubernetes/issues/137993). That feature can be switched off up to Kubernetes 1.34.
case $FROM in
  source) K8S=1.35.4 ETCD=3.6.16 HELM=3.21.1 COREDNS=1.15.0 KUBELET_GATES='' ;;
  conda) K8S=1.34.3 ETCD=3.4.16 HELM=3.19.0 COREDNS=1.8.4 KUBELET_GATES='InPlacePodVerticalScaling: false' ;;
  *) echo "kube: COTERIE_KUBE_FROM is '$FROM'; choose source or conda" >&2; exit 2 ;;
esac
CACHE=${COTERIE_KUBE_CACHE:-$HOME/.cache/coterie-kube}
BUILT=$CACHE/k8s-$K8S-etcd-$ETCD-helm-$HELM-coredns-$COREDNS # one directory for each set of versions
BIN=$BUILT/bin RUN=$CACHE/run VOLUMES=${COTERIE_KUBE_VOLUMES:-12}
NET=10.123.0 POD=10.124 SVC=10.96.0 API=10.123.0.5
K8S_PROGRAMS=(kube-apiserver kube-controller-manager kube-scheduler kube-proxy kubelet kubectl)
export PATH=$BIN:/usr/local/sbin:/usr/sbin:/sbin:$PATH KUBECONFIG=$RUN/pki/admin.kubeconfig

say() { printf 'kube: %s\n' "$*" >&2; }
fail() { say "$@"; exit 1; }

# --- prerequisites ---------------------------------------------------------------------------------------------------

check_programs() { # check_programs PROGRAM=PACKAGE…: names every missing program and the packages that bring them
  local pair missing=() packages=()
  for pair in "$@"; do
    command -v "${pair%%=*}" >/dev/null 2>&1 || [ -e "${pair%%=*}" ] || { missing+=("${pair%%=*}"); packages+=("${pair#*=}"); }
  done
  [ ${#missing[@]} = 0 ] && return
  say "missing: ${missing[*]}"
  say "on Debian: sudo apt-get install --no-install-recommends $(printf '%s\n' "${packages[@]}" | sort -u | paste -sd ' ')"
  return 1
}

check_build() {
  [ "$FROM" = conda ] || { check_go; return; }
  command -v micromamba >/dev/null || { say 'micromamba is missing: install it, or unset COTERIE_KUBE_FROM'; return 1; }
}

check_go() {
  check_programs go=golang-go || { say "go: 1.26 or newer, https://go.dev/doc/install (Debian 12's golang-go is too old)"; return 1; }
}

check_run() {
  local ok=1
  [ "$(id -u)" = 0 ] || { say "needs root: it creates network namespaces, mounts and cgroups (run it with sudo -E)"; ok=; }
  check_programs containerd=containerd ctr=containerd runc=runc /usr/lib/cni/bridge=containernetworking-plugins \
    /usr/lib/cni/portmap=containernetworking-plugins ip=iproute2 iptables=iptables conntrack=conntrack openssl=openssl \
    buildah=buildah cc=gcc nsenter=util-linux flock=util-linux pgrep=procps sysctl=procps || ok=
  [ ! -r /proc/modules ] || modprobe -q br_netfilter overlay 2>/dev/null || true
  [ -n "$ok" ]
}

check() {
  local ok=1
  check_run || ok=
  built || check_build || ok=
  [ -n "$ok" ] || return 1
  built && say "ready to start" || say "ready to build"
}

# --- building --------------------------------------------------------------------------------------------------------

built() { local p; for p in "${K8S_PROGRAMS[@]}" etcd helm coredns; do [ -x "$BIN/$p" ] || return 1; done; }

quietly() { # quietly COMMAND…: shows its output only if it fails
  local out; out=$(mktemp)
  "$@" >"$out" 2>&1 || { tail -n 30 "$out" >&2; rm -f "$out"; fail "failed: $*"; }
  rm -f "$out"
}

# One Go module holds all binaries, so that their shared dependencies are compiled once.
build_programs() {
  local dir=$BUILT/build src part packages=("${K8S_PROGRAMS[@]/#/k8s.io/kubernetes/cmd/}" go.etcd.io/etcd/server/v3 helm.sh/helm/v3/cmd/helm)
  mkdir -p "$dir/coredns"; cd "$dir"
  printf 'module tools\n\ngo 1.25.0\n' > go.mod
  src=$(go mod download -json "k8s.io/kubernetes@v$K8S" | sed -n 's/.*"Dir": "\(.*\)".*/\1/p')
  [ -n "$src" ] || fail "cannot download k8s.io/kubernetes@v$K8S (GOPROXY is $(go env GOPROXY))"
  # k8s.io/kubernetes names its staging modules v0.0.0; they are published as v0.MINOR.PATCH. helm and CoreDNS use those too.
  # CoreDNS needs etcd only for a plugin that is left out.
  { printf 'module tools\n\ngo 1.25.0\n\nrequire (\n\tk8s.io/kubernetes v%s\n\tgo.etcd.io/etcd/server/v3 v%s\n' "$K8S" "$ETCD"
    printf '\thelm.sh/helm/v3 v%s\n\tgithub.com/coredns/coredns v%s\n)\n\nreplace (\n' "$HELM" "$COREDNS"
    grep -oE '^\s+k8s.io/[a-z-]+ v0.0.0$' "$src/go.mod" | awk -v v="v0.${K8S#1.}" '{print "\t"$1" => "$1" "v}'
    for part in api client client/pkg pkg; do echo "go.etcd.io/etcd/$part/v3 => go.etcd.io/etcd/$part/v3 v$ETCD"; done; echo ')'; } > go.mod
  { printf '//go:build tools\n\npackage tools\n\nimport (\n'; printf '\t_ "%s"\n' "${packages[@]}"; echo ')'; } > tools.go
  # CoreDNS with the plugins of the Corefile below: the others bring the SDKs of three clouds.
  { printf 'package main\n\nimport (\n\t"github.com/coredns/coredns/coremain"\n'
    printf '\t_ "github.com/coredns/coredns/plugin/%s"\n' bind cache errors kubernetes
    printf ')\n\nfunc main() { coremain.Run() }\n'; } > coredns/main.go
  quietly go mod tidy
  # The compiler runs faster if it does not collect garbage so often, and writes no debug information for the linker to drop.
  GOGC=400 quietly go build -trimpath -gcflags all=-dwarf=false -ldflags "-s -w -X k8s.io/component-base/version.gitVersion=v$K8S" -o "$dir/out/" "${packages[@]}" ./coredns
  mv "$dir/out/server" "$dir/out/etcd"
  mv "$dir/out"/* "$BIN/"
}

download_programs() {
  local program
  rm -rf "$BUILT/conda"
  quietly micromamba create --yes --prefix "$BUILT/conda" --channel conda-forge kubernetes-{server,node,client}="$K8S" \
    etcd="$ETCD" kubernetes-helm="$HELM" coredns="$COREDNS"
  for program in "${K8S_PROGRAMS[@]}" etcd helm coredns; do ln -sf "../conda/bin/$program" "$BIN/$program"; done
}

build() {
  local started=$SECONDS
  mkdir -p "$BIN"
  exec 8>"$CACHE/build.lock"; flock 8 # a concurrent build waits, and then finds the result
  built && return
  check_build || exit 1
  say "getting Kubernetes $K8S, etcd $ETCD, helm $HELM and CoreDNS $COREDNS from $FROM (once, some minutes) …"
  if [ "$FROM" = conda ]; then download_programs; else build_programs; fi
  exec 8>&-
  say "built in $((SECONDS - started)) s: $BIN"
}

build_router() { # a separate module, because it needs another version of Kubernetes
  local router=$BIN/kube-router-$ROUTER started=$SECONDS module=github.com/cloudnativelabs/kube-router/v2
  [ ! -x "$router" ] || return 0
  check_go || exit 1
  say "building kube-router $ROUTER (once, some minutes) …"
  mkdir -p "$BUILT/router"; cd "$BUILT/router"
  printf 'module tools\n\ngo 1.25.0\n' > go.mod
  printf '//go:build tools\n\npackage tools\n\nimport _ "%s/cmd/kube-router"\n' "$module" > tools.go
  quietly go get "$module@v$ROUTER"
  quietly go mod tidy
  GOGC=400 quietly go build -trimpath -ldflags '-s -w' -o "$router.new" "$module/cmd/kube-router"
  mv "$router.new" "$router"
  say "built in $((SECONDS - started)) s: $router"
}

pause_image() { # the sandbox image: its only program sleeps
  [ -f "$BUILT/pause.tar" ] && return
  local container
  printf 'int pause(void); int main(void) { for (;;) pause(); }\n' | cc -static -O2 -x c -o "$BUILT/pause" -
  container=$(buildah from scratch)
  buildah copy -q "$container" "$BUILT/pause" /pause >/dev/null
  buildah config --entrypoint '["/pause"]' "$container"
  buildah commit -q "$container" localhost/pause:1 >/dev/null; buildah rm "$container" >/dev/null
  rm -f "$BUILT/pause.tar.new"
  buildah push -q localhost/pause:1 "docker-archive:$BUILT/pause.tar.new:localhost/pause:1"
  mv "$BUILT/pause.tar.new" "$BUILT/pause.tar"
}

# --- the parts of a running cluster ----------------------------------------------------------------------------------

daemon() { # daemon NETNS NAME COMMAND…: starts it in the background with a PID file and a log, unless it is running
  local ns=$1 name=$2; shift 2
  ! running "$name" || return 0
  # nsenter and not `ip netns exec`, which would hide /sys/fs/cgroup. A daemon must not inherit the locks (8, 9).
  COTERIE_KUBE_OF=$RUN nsenter --net="/run/netns/$ns" setsid "$@" </dev/null >>"$RUN/log/$name.log" 2>&1 8>&- 9>&- &
  echo $! > "$RUN/$name.pid"
}

running() { # running NAME: checks that the PID in its file still belongs to that daemon, and was not reused
  local pid; pid=$(cat "$RUN/$1.pid" 2>/dev/null) || return 1
  grep -qzxF "COTERIE_KUBE_OF=$RUN" "/proc/$pid/environ" 2>/dev/null
}

stop() { # stop SIGNAL NAME
  ! running "$2" || kill "-$1" "$(cat "$RUN/$2.pid")" 2>/dev/null || true
}

await() { # await SECONDS WHAT COMMAND…: polls until the command succeeds
  local deadline=$((SECONDS + $1)) what=$2; shift 2
  until "$@" >/dev/null 2>&1; do
    [ $SECONDS -lt $deadline ] || fail "waited in vain for $what"
    sleep 0.1
  done
}

indexes() { seq 0 $((NODES - 1)); }

credentials() {
  local user i
  mkdir -p "$RUN/pki"; cd "$RUN/pki"
  quietly openssl req -x509 -newkey rsa:2048 -nodes -keyout ca.key -out ca.crt -days 3650 -subj /CN=kube-ca
  quietly openssl req -newkey rsa:2048 -nodes -keyout api.key -out api.csr -subj /CN=kube-apiserver
  echo "subjectAltName=DNS:kubernetes,DNS:kubernetes.default,DNS:kubernetes.default.svc,DNS:localhost,IP:$SVC.1,IP:$API,IP:127.0.0.1" > san
  quietly openssl x509 -req -in api.csr -CA ca.crt -CAkey ca.key -CAcreateserial -days 3650 -extfile san -out api.crt
  quietly openssl genrsa -out sa.key 2048; quietly openssl rsa -in sa.key -pubout -out sa.pub
  { echo 'admin,admin,1,system:masters'; echo 'dns,dns,2,system:masters'; echo 'proxy,system:kube-proxy,3'
    for i in $(indexes); do echo "node$i,system:node:node$i,1$i,system:nodes"; done; } > tokens.csv
  for user in admin dns proxy $(indexes | sed s/^/node/); do cat > "$user.kubeconfig" <<E
{apiVersion: v1, kind: Config, current-context: kube, contexts: [{name: kube, context: {cluster: kube, user: $user}}],
 clusters: [{name: kube, cluster: {server: "https://$API:6443", certificate-authority: $RUN/pki/ca.crt}}],
 users: [{name: $user, user: {token: $user}}]}
E
  done
}

cable() { # cable NAME ADDRESS: creates a network namespace with one veth link to the bridge
  ip netns add "$1"
  ip link add "v-$1" type veth peer name eth0 netns "$1"
  ip link set "v-$1" master kube0 up
  nsenter --net="/run/netns/$1" sh -ec "ip link set lo up; ip addr add $2/24 dev eth0; ip link set eth0 up
    ip route add default via $NET.1; sysctl -qw net.ipv4.ip_forward=1"
}

no_network() {
  local name
  # The kernel tears down a deleted namespace later. Delete its link at once, so that `up` can follow `down`.
  for name in control $(indexes | sed s/^/node/); do ip link del "v-$name" 2>/dev/null || true; ip netns del "$name" 2>/dev/null || true; done
  for name in $(indexes); do ip route del "$POD.$name.0/24" 2>/dev/null || true; done
  ip route del "${SVC%.*}.0.0/16" 2>/dev/null || true
  ip link del kube0 2>/dev/null || true
}

network() {
  local i j
  no_network
  ip link add kube0 type bridge; ip addr add $NET.1/24 dev kube0; ip link set kube0 up
  # Where Docker set the policy of FORWARD to DROP, bridged packets would fall under it too.
  iptables -I FORWARD -i kube0 -o kube0 -j ACCEPT
  cable control $API
  for i in $(indexes); do
    cable "node$i" "$NET.1$i"
    nsenter --net="/run/netns/node$i" sysctl -qw net.bridge.bridge-nf-call-iptables=1 ||
      fail "Services need the kernel module br_netfilter: modprobe br_netfilter"
    for j in $(indexes); do [ "$j" = "$i" ] || nsenter --net="/run/netns/node$i" ip route add "$POD.$j.0/24" via "$NET.1$j"; done
    ip route replace "$POD.$i.0/24" via "$NET.1$i" # so that the host, and a test on it, reach the pods
    nsenter --net=/run/netns/control ip route add "$POD.$i.0/24" via "$NET.1$i"
  done
  ip route replace "${SVC%.*}.0.0/16" via $API
}

control_plane() {
  cd "$RUN"
  daemon control etcd etcd --data-dir "$RUN/etcd" --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379 \
    --listen-peer-urls http://127.0.0.1:2380 --unsafe-no-fsync --log-level warn
  # Audit the operator's requests, so that a scenario can check that it uses each of its permissions.
  cat > audit.yaml <<E
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
  - {level: Metadata, userGroups: ["system:serviceaccounts:coterie-system"]}
  - {level: None}
E
  daemon control apiserver kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=$API --service-cluster-ip-range=$SVC.0/16 \
    --tls-cert-file="$RUN/pki/api.crt" --tls-private-key-file="$RUN/pki/api.key" --client-ca-file="$RUN/pki/ca.crt" \
    --token-auth-file="$RUN/pki/tokens.csv" --authorization-mode=Node,RBAC --enable-admission-plugins=NodeRestriction \
    --allow-privileged=true --kubelet-preferred-address-types=InternalIP --endpoint-reconciler-type=lease \
    --service-account-key-file="$RUN/pki/sa.pub" --service-account-signing-key-file="$RUN/pki/sa.key" \
    --service-account-issuer=https://kubernetes.default.svc --audit-policy-file="$RUN/audit.yaml" --audit-log-path="$RUN/log/audit.log" \
    --audit-log-maxsize=1000
  await 60 "the API server" kubectl get --raw=/readyz
  daemon control controller-manager kube-controller-manager --kubeconfig="$RUN/pki/admin.kubeconfig" \
    --service-account-private-key-file="$RUN/pki/sa.key" --root-ca-file="$RUN/pki/ca.crt" --use-service-account-credentials \
    --allocate-node-cidrs --cluster-cidr=$POD.0.0/16 --leader-elect=false --bind-address=127.0.0.1 --node-monitor-grace-period=16s
  daemon control scheduler kube-scheduler --kubeconfig="$RUN/pki/admin.kubeconfig" --leader-elect=false --bind-address=127.0.0.1
  kubectl create clusterrolebinding kube-proxy --clusterrole=system:node-proxier --user=system:kube-proxy >/dev/null
  kubectl apply -f - >/dev/null <<E
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: standard, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
provisioner: kubernetes.io/no-provisioner
volumeBindingMode: WaitForFirstConsumer
E
  daemon control proxy-control kube-proxy --kubeconfig="$RUN/pki/proxy.kubeconfig" --hostname-override=control --cluster-cidr=$POD.0.0/16 \
    --proxy-mode=iptables --conntrack-max-per-core=0
  printf '.:53 {\n bind %s\n kubernetes cluster.local in-addr.arpa {\n  kubeconfig %s kube\n  ttl 2\n }\n cache 2\n errors\n}\n' \
    $API "$RUN/pki/dns.kubeconfig" > Corefile
  daemon control coredns coredns -conf "$RUN/Corefile"
}

node_files() { # node_files I: the configuration of node I
  local i=$1 dir=$RUN/node$1
  mkdir -p "$dir/cni" "$dir/kubelet"
  echo 'nameserver 127.0.0.1' > "$RUN/resolv.conf"
  cat > "$dir/cni/10-kube.conflist" <<E
{"cniVersion":"0.4.0","name":"kube","plugins":[{"type":"bridge","bridge":"cni0","isGateway":true,"hairpinMode":true,"ipMasq":false,
"ipam":{"type":"host-local","dataDir":"$dir/ipam","ranges":[[{"subnet":"$POD.$i.0/24"}]],"routes":[{"dst":"0.0.0.0/0"}]}},{"type":"portmap","capabilities":{"portMappings":true}}]}
E
  # restrict_oom_score_adj: needed where the machine withholds CAP_SYS_RESOURCE.
  cat > "$dir/containerd.toml" <<E
version = 2
root = "$dir/containerd"
state = "$dir/state"
[grpc]
  address = "$dir/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost/pause:1"
  restrict_oom_score_adj = true
  netns_mounts_under_state_dir = true
  stream_server_address = "$NET.1$i"
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/usr/lib/cni"
    conf_dir = "$dir/cni"
E
  cat > "$dir/kubelet.yaml" <<E
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
address: $NET.1$i
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}, x509: {clientCAFile: $RUN/pki/ca.crt}}
authorization: {mode: AlwaysAllow}
containerRuntimeEndpoint: unix://$dir/containerd.sock
clusterDNS: [$API]
clusterDomain: cluster.local
cgroupDriver: cgroupfs
cgroupsPerQOS: false
featureGates: {$KUBELET_GATES}
enforceNodeAllocatable: []
failCgroupV1: false
failSwapOn: false
podLogsDir: $dir/podlogs
resolvConf: $RUN/resolv.conf
healthzPort: 0
nodeStatusUpdateFrequency: 4s
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: "1%", imagefs.available: "1%", memory.available: "50Mi"}
E
}

start_node() { # start_node I: starts the node's network link, containerd, kubelet and kube-proxy
  local i=$1 dir=$RUN/node$1
  node_files "$i"
  ip link set "v-node$i" up
  daemon "node$i" "containerd-$i" containerd --config "$dir/containerd.toml"
  await 20 "containerd of node$i (kube.sh logs containerd-$i)" ctr -a "$dir/containerd.sock" version
  ctr -a "$dir/containerd.sock" -n k8s.io image import "$BUILT/pause.tar" >/dev/null
  daemon "node$i" "kubelet-$i" kubelet --config="$dir/kubelet.yaml" --kubeconfig="$RUN/pki/node$i.kubeconfig" --root-dir="$dir/kubelet" \
    --hostname-override="node$i" --node-ip="$NET.1$i" --cert-dir="$dir/kubelet/pki" --node-labels="topology.kubernetes.io/zone=zone-$i"
  daemon "node$i" "proxy-$i" kube-proxy --kubeconfig="$RUN/pki/proxy.kubeconfig" --hostname-override="node$i" --cluster-cidr=$POD.0.0/16 \
    --proxy-mode=iptables --conntrack-max-per-core=0
}

enforce() { # on every node, until `down`
  local i
  check_programs ipset=ipset || exit 1
  (build_router)
  for i in $(indexes); do
    daemon "node$i" "router-$i" "$BIN/kube-router-$ROUTER" --kubeconfig="$RUN/pki/admin.kubeconfig" --hostname-override="node$i" \
      --run-firewall=true --run-router=false --run-service-proxy=false --service-cluster-ip-range="$SVC.0/16" --health-port=0
    await 60 "the rules of node$i (kube.sh logs router-$i)" nsenter --net="/run/netns/node$i" iptables -w -n -L KUBE-ROUTER-FORWARD
  done
}

kill_node() { # kill_node I: cuts the link first, so that no peer sees a socket close; then kills daemons, containers and their shims
  local i=$1 dir=$RUN/node$1 proc child name
  ip link set "v-node$i" down 2>/dev/null || true
  for name in kubelet proxy containerd; do stop KILL "$name-$i"; done
  for proc in $(pgrep containerd-shim | sed 's|^|/proc/|'); do # a shim names its node's socket; the containers are its children
    grep -qzxF "$dir/containerd.sock" "$proc/cmdline" 2>/dev/null || continue
    for child in $(pgrep -P "${proc#/proc/}" || true); do kill -9 "$child" 2>/dev/null || true; done
    kill -9 "${proc#/proc/}" 2>/dev/null || true
  done
}

container_pid() {
  local file
  file=$(compgen -G "$RUN/node*/state/io.containerd.runtime.v2.task/k8s.io/$1/init.pid" || true)
  [ -n "$file" ] || fail "no container $1 runs on any node"
  cat "$file"
}

volumes() { # volumes I [SIZE]: a set of empty local volumes on node I, or one with its own file system
  local i=$1 size=${2:-} v name set
  set=$(date +%s%N | tail -c 10)
  [ -z "$size" ] || local VOLUMES=1
  for v in $(seq "$VOLUMES"); do
    name=node$i-$set-$v; mkdir -p "$RUN/volumes/$name"
    [ -z "$size" ] || mount -t tmpfs -o "size=${size%i}" volume "$RUN/volumes/$name"
    cat <<E
apiVersion: v1
kind: PersistentVolume
metadata: {name: $name}
spec:
  capacity: {storage: ${size:-10Gi}}
  accessModes: [ReadWriteOnce]
  persistentVolumeReclaimPolicy: Retain
  storageClassName: standard
  local: {path: $RUN/volumes/$name}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [node$i]}]}]}}
---
E
  done | kubectl apply -f - >/dev/null
}

# --- the commands ----------------------------------------------------------------------------------------------------

lock() { mkdir -p "$CACHE"; exec 9>"$CACHE/run.lock"; flock 9; }

all_ready() { [ "$(kubectl get nodes --no-headers | grep -c ' Ready')" = "$NODES" ]; }

up_failed() {
  trap - EXIT INT TERM
  say "could not start; the logs' last lines:"
  logs >&2 || true
  down
  exit 1
}

up() {
  local i
  NODES=$1
  [[ $NODES =~ ^[1-9]$ ]] || fail "up takes a number of nodes from 1 to 9, not '$NODES'"
  check_run || exit 1
  built || build
  lock
  if [ -e "$RUN" ]; then
    if [ "$(cat "$RUN/nodes" 2>/dev/null)" = "$NODES" ] && kubectl get --raw=/readyz >/dev/null 2>&1; then
      say "already up; starting what was stopped"
    else
      say "removing the leftovers of an earlier run"; down; NODES=$1
    fi
  fi
  trap up_failed EXIT; trap 'exit 130' INT TERM
  if [ ! -e "$RUN" ]; then
    mkdir -p "$RUN/log"; echo "$NODES" > "$RUN/nodes"
    pause_image; credentials; network; control_plane
    for i in $(indexes); do start_node "$i"; volumes "$i"; done
  else
    for i in $(indexes); do start_node "$i"; done
  fi
  await 60 "all nodes to become ready" all_ready
  await 30 "the default service account" kubectl get serviceaccount default
  trap - EXIT INT TERM
  kubectl get nodes -o wide
  echo "export KUBECONFIG=$KUBECONFIG PATH=$BIN:\$PATH"
}

down() {
  local i pid mount
  [ -e "$RUN" ] || return 0
  NODES=$(cat "$RUN/nodes" 2>/dev/null || echo 0)
  for i in $(indexes); do kill_node "$i"; done
  for pid in "$RUN"/*.pid; do pid=${pid##*/}; stop KILL "${pid%.pid}"; done # their state is discarded, so they need no graceful stop
  awk -v r="$RUN/" 'index($5, r) == 1 {print $5}' /proc/self/mountinfo | sort -r | while read -r mount; do umount -l "$mount" 2>/dev/null || true; done
  no_network
  iptables -D FORWARD -i kube0 -o kube0 -j ACCEPT 2>/dev/null || true
  find /sys/fs/cgroup -depth -type d -path '*/k8s.io/*' -exec rmdir {} + 2>/dev/null || true # those in use stay
  rm -rf --one-file-system "$RUN"
}

logs() {
  local log
  if [ $# = 1 ]; then cat "$RUN/log/$1.log"; return; fi
  for log in "$RUN"/log/*.log; do [ -e "$log" ] || continue; echo "== $(basename "$log" .log)"; tail -n 12 "$log"; done
}

up_only() { [ -e "$RUN/nodes" ] || fail "the cluster is not up (kube.sh up)"; NODES=$(cat "$RUN/nodes"); }

node_index() { # node_index N|nodeN
  local i=${1#node}
  [[ $i =~ ^[0-9]+$ ]] && [ "$i" -lt "$NODES" ] || fail "no node '$1'; there are: $(indexes | sed s/^/node/ | tr '\n' ' ')"
  echo "$i"
}

usage() { sed -n '2,/^set /{/^set /!p}' "$0" | sed 's/^# \{0,1\}//'; exit 2; }

case ${1:-}/$# in
  check/1) check ;;
  build/1) build ;;
  up/1 | up/2) up "${2:-3}" ;;
  down/1) lock; down ;;
  nodes/1) up_only; indexes | sed s/^/node/ ;;
  kubeconfig/1) echo "$KUBECONFIG" ;;
  bin/1) echo "$BIN" ;;
  load/2) up_only; for i in $(indexes); do ctr -a "$RUN/node$i/containerd.sock" -n k8s.io image import "$2" >/dev/null; done ;;
  volumes/1) up_only; for i in $(indexes); do volumes "$i"; done ;;
  volumes/2) up_only; [[ $2 =~ ^[1-9][0-9]{0,2}Mi$ ]] || usage; for i in $(indexes); do volumes "$i" "$2"; done ;;
  cut/2 | heal/2) up_only; [ "$2" = control ] && name=control || name=node$(node_index "$2")
    ip link set "v-$name" "$([ "$1" = cut ] && echo down || echo up)" ;;
  enforce/1) up_only; enforce ;;
  kill/2) up_only; i=$(node_index "$2"); kill_node "$i" ;;
  start/2) up_only; i=$(node_index "$2"); start_node "$i" ;;
  pid/2) up_only; container_pid "$2" ;;
  logs/1 | logs/2) up_only; shift; logs "$@" ;;
  *) usage ;;
esac
