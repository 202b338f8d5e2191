#!/usr/bin/env bash
# run.sh [COMMAND...]: starts a Kubernetes of one machine, runs the tests or COMMAND on that machine,
# and removes it. RUN selects tests. The logs are left in bin/kubernetes-logs.
set -euo pipefail
cd "$(dirname "$0")/../.."
here=$PWD/integration/kubernetes go=${GO:-go} version=1.34
export CGO_ENABLED=0 GOFLAGS=-trimpath AWS_EC2_METADATA_DISABLED=true
export PROGRAMS=${XDG_CACHE_HOME:-$HOME/.cache}/bucketdb-tests/kubernetes-$version
export CONTROLLERS="cpu cpuacct cpuset devices freezer pids blkio"

fail() {
  echo "test-kubernetes: $*" >&2
  exit 2
}

# cgroup_of CONTROLLER: the directory of this process's cgroup.
cgroup_of() {
  echo "/sys/fs/cgroup/$1$(awk -F: -v name="$1" '$2 ~ "(^|,)" name "(,|$)" { print $3 }' /proc/self/cgroup)"
}

check_machine() {
  local controller program
  [ "$(id -u)" -eq 0 ] || fail "a kubelet needs root; run this with sudo"
  [ -c /dev/fuse ] || fail "there is no /dev/fuse; run 'modprobe fuse'"
  for controller in $CONTROLLERS memory; do
    [ -w "$(cgroup_of "$controller")/tasks" ] ||
      fail "this needs the cgroup v1 controller $controller; boot with systemd.unified_cgroup_hierarchy=0"
  done
  for program in apt-get ip iptables-restore setpriv unshare; do
    command -v $program >/dev/null || fail "$program is missing; on Debian, run 'make setup'"
  done
  unshare --net --mount --pid --cgroup --fork true || fail "cannot create namespaces; a container must be privileged"
}

# cached NAME: has fetch_NAME fill $PROGRAMS/NAME, unless an earlier run has finished that.
cached() {
  local dir=$PROGRAMS/$1
  [ ! -e "$dir.done" ] || return 0
  echo "Preparing $dir. This happens once."
  rm -rf "$dir"
  ("fetch_${1%%-*}" "$dir")
  touch "$dir.done"
}

fetch_conda() {
  command -v micromamba >/dev/null ||
    fail "Kubernetes comes from conda-forge; put micromamba on the PATH (https://mamba.readthedocs.io)"
  micromamba create -q -y -p "$1" -c conda-forge kubernetes-{server,node,client}=$version kubernetes-helm etcd openssl
}

# The packages are only unpacked: installing them would leave a daemon running.
fetch_debian() {
  local package packages=(busybox-static containerd containernetworking-plugins runc)
  mkdir "$1" && cd "$1"
  apt-get -qq download "${packages[@]}" || { apt-get -qq update && apt-get -qq download "${packages[@]}"; }
  for package in *.deb; do dpkg-deb -x "$package" . && rm "$package"; done
}

# The chart's versions, in one module so that they share their compiled packages.
fetch_sidecars() {
  local from=github.com/kubernetes-csi
  export GOFLAGS="-mod=mod -trimpath -buildvcs=false"
  mkdir -p "$1/module" && cd "$1/module"
  "$go" mod download "$from/external-provisioner/v5@$provisioner"
  sed 's/^module .*/module sidecars/' "$("$go" env GOMODCACHE)/$from/external-provisioner/v5@$provisioner/go.mod" >go.mod
  "$go" mod edit -require="$from/external-provisioner/v5@$provisioner" -require="$from/external-snapshotter/v8@$snapshotter"
  "$go" build -gcflags='k8s.io/...=-N -l -dwarf=false' -ldflags='-s -w' -o .. \
    $from/external-provisioner/v5/cmd/csi-provisioner $from/external-snapshotter/v8/cmd/{csi-snapshotter,snapshot-controller}
  install -Dm 644 -t ../crd "$("$go" list -m -f '{{.Dir}}' $from/external-snapshotter/client/v8)"/config/crd/snapshot.*.yaml
}

build() {
  scripts/go build -ldflags='-s -w' -o "$STATE/bin/" ./cmd/bucketdb ./integration/kubernetes/{standin,writer}
  TAGS=kubernetes scripts/go test -vet=off -c -o "$STATE/bin/kubernetes.test" ./integration/kubernetes
}

clean_up() {
  local group
  trap '' INT TERM
  if [ -n "$machine" ]; then
    kill -KILL "$machine" 2>/dev/null || true # unshare passes that on
    wait "$machine" 2>/dev/null || true
  fi
  for group in "${groups[@]}"; do
    for _ in {1..600}; do # until the last process is gone
      [ -d "$group" ] || continue 2
      find "$group" -depth -type d -delete 2>/dev/null || sleep 0.1
    done
    echo "test-kubernetes: processes are left in $group" >&2
  done
  rm -rf bin/kubernetes-logs && mkdir -p bin && mv "$STATE/log" bin/kubernetes-logs
  rm -rf --one-file-system "$STATE"
}

tag_of() { sed -n "s/^ *$1: .*://p" deploy/helm/bucketdb/values.yaml; }
provisioner=$(tag_of provisioner) snapshotter=$(tag_of snapshotter)
export SIDECARS=$PROGRAMS/sidecars-$provisioner-$snapshotter

check_machine
mkdir -p "$PROGRAMS"
cached conda
cached debian
cached "${SIDECARS##*/}"

STATE=$(mktemp -d -t bucketdb-kubernetes.XXXX) machine="" groups=()
export STATE
mkdir "$STATE/log"
trap clean_up EXIT
trap 'exit 130' INT TERM
build
[ $# -gt 0 ] || set -- "$STATE/bin/kubernetes.test" -test.v -test.timeout="${TIMEOUT:-90m}" -test.run="${RUN:-}"

for controller in $CONTROLLERS; do
  groups+=("$(cgroup_of "$controller")/${STATE##*/}")
  mkdir -p "${groups[-1]}"
done
# By default, the whole group would get no more of a busy machine than one thread outside it.
echo 8192 >"$(cgroup_of cpu)/${STATE##*/}/cpu.shares"
cpuset=$(cgroup_of cpuset)
for file in cpuset.cpus cpuset.mems; do cat "$cpuset/$file" >"$cpuset/${STATE##*/}/$file"; done
(
  for group in "${groups[@]}"; do echo $BASHPID >"$group/cgroup.procs"; done
  exec setpriv --pdeathsig KILL unshare --net --mount --pid --uts --ipc --cgroup --mount-proc --kill-child "$here/machine.sh" "$@"
) <&0 &
machine=$!
wait $machine
