#!/usr/bin/env bash
# machine.sh COMMAND...: the first process of the namespaces that run.sh makes. It starts Kubernetes,
# which has no route to anything outside, and runs COMMAND.
set -euo pipefail
[ $$ -eq 1 ] || { echo "machine.sh changes mounts and routes; start it through run.sh" >&2 && exit 2; }
source=$PWD address=10.99.0.1
export PATH=$STATE/bin:$PROGRAMS/conda/bin:$PROGRAMS/debian/usr/bin:$PROGRAMS/debian/usr/sbin:$PATH
export KUBECONFIG=$STATE/admin.conf KUBECACHEDIR=$STATE/cache HELM_CACHE_HOME=$STATE/cache CONTAINERD_NAMESPACE=k8s.io

# await COMMAND...: repeats it until it succeeds.
await() {
  local deadline=$((SECONDS + 300))
  until "$@" >log/await.log 2>&1; do
    [ $SECONDS -lt $deadline ] || { echo "Kubernetes did not start: $*: $(<log/await.log)" >&2 && exit 2; }
    sleep 1
  done
}

# daemon COMMAND...: keeps it running, as systemd would.
daemon() {
  while :; do "$@" || true; sleep 1; done >>"log/${1##*/}.log" 2>&1 </dev/null &
}

# The kubelet deletes the logs of a pod with the pod, so link them elsewhere.
keep_pod_logs() {
  while sleep 3; do cp -aln log/pods/. log/all-pods || true; done
}

isolate() {
  local controller path
  # The copies of other programs' FUSE mounts would keep those alive.
  awk '$3 ~ /^fuse\./ { print $2 }' /proc/self/mounts | tac | while read -r path; do
    [[ $STATE/ = "$path"/* || $source/ = "$path"/* || $PROGRAMS/ = "$path"/* ]] || umount -l -c -i "$path" || true
  done
  umount -l /sys
  mount -t sysfs sys /sys
  mount -t tmpfs cgroups /sys/fs/cgroup
  mkdir /sys/fs/cgroup/memory lib
  for controller in $CONTROLLERS; do
    mkdir "/sys/fs/cgroup/$controller"
    # Controllers that the machine has mounted together, such as cpu and cpuacct, stay together.
    mount -t cgroup -o "$(cut -d: -f2 /proc/self/cgroup | grep -w "$controller")" cgroup "/sys/fs/cgroup/$controller"
  done
  mount --bind lib /var/lib
  mount --bind log /var/log
  mount -t tmpfs run /run
  mount --make-rshared /

  hostname machine
  ip link set lo up
  ip link add machine type bridge
  ip address add $address/24 dev machine
  ip link set machine up
  ip route add 10.96.0.0/24 dev machine
  echo 1 >/proc/sys/net/ipv4/ip_forward
}

# add_user NAME USER GROUP: writes NAME.token and NAME.conf.
add_user() {
  openssl rand -hex 16 >"$1.token"
  echo "$(<"$1.token"),$2,$2,$3" >>tokens
  cat >"$1.conf" <<END
apiVersion: v1
kind: Config
current-context: test
contexts: [{name: test, context: {cluster: test, user: test}}]
clusters: [{name: test, cluster: {server: "https://$address:6443", certificate-authority: $STATE/tls.crt}}]
users: [{name: test, user: {token: "$(<"$1.token")"}}]
END
}

start_control_plane() {
  openssl req -x509 -newkey rsa:2048 -nodes -days 7 -subj /CN=kubernetes \
    -addext subjectAltName=IP:$address,IP:10.96.0.1 -keyout tls.key -out tls.crt 2>log/openssl.log
  add_user admin admin system:masters
  add_user kubelet system:node:machine system:nodes
  daemon etcd --data-dir /run/etcd --unsafe-no-fsync --log-level warn
  daemon kube-apiserver --etcd-servers=http://127.0.0.1:2379 --advertise-address=$address \
    --service-cluster-ip-range=10.96.0.0/24 --allow-privileged --kubelet-preferred-address-types=InternalIP \
    --tls-cert-file=tls.crt --tls-private-key-file=tls.key --token-auth-file=tokens \
    --authorization-mode=Node,RBAC --enable-admission-plugins=NodeRestriction \
    --service-account-issuer=https://$address --service-account-key-file=tls.crt --service-account-signing-key-file=tls.key
  await kubectl get --raw /readyz
  kubectl create -f "$SIDECARS/crd" >/dev/null
  daemon kube-controller-manager --kubeconfig=admin.conf --leader-elect=false --secure-port=0 --root-ca-file=tls.crt \
    --service-account-private-key-file=tls.key --flex-volume-plugin-dir=/var/lib/volume-plugins
  # A pod whose claim is bound while it is being scheduled may otherwise wait for five minutes.
  daemon kube-scheduler --kubeconfig=admin.conf --leader-elect=false --secure-port=0 --pod-max-in-unschedulable-pods-duration=5s
  daemon "$SIDECARS/snapshot-controller" --kubeconfig=admin.conf
  daemon standin dns $address:53 https://$address:6443 tls.crt admin.token
}

# The kubelet insists on seeing the memory controller, and on certain values of the kernel's settings.
# It gets a read-only view of the first and copies of the second, so that it changes neither.
confined_kubelet() {
  unshare --mount --propagation unchanged bash -ec '
    mount --make-rprivate /sys
    mount --make-rprivate /proc
    mount -t cgroup -o ro,memory cgroup /sys/fs/cgroup/memory
    mount --bind -o ro /proc/sys /proc/sys
    for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
      kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
      copy=$(mktemp -p /run)
      echo "${setting#*=}" >"$copy"
      mount --bind "$copy" "/proc/sys/${setting%=*}"
    done
    exec kubelet "$@"' kubelet "$@"
}

start_machine() {
  local oom_score
  oom_score=$(</proc/self/oom_score_adj) # lowering it may be forbidden
  mkdir cni
  cat >cni/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [
  {"type": "ptp", "ipam": {"type": "host-local", "subnet": "10.244.0.0/24", "routes": [{"dst": "0.0.0.0/0"}]}}]}
END
  cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.snapshotter.v1.aufs"]
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "localhost/shell:test"
  disable_cgroup = true
  disable_apparmor = true
  restrict_oom_score_adj = true
  cni = {bin_dir = "$PROGRAMS/debian/usr/lib/cni", conf_dir = "$STATE/cni"}
END
  cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$address]
clusterDomain: cluster.local
resolvConf: ""
cgroupsPerQOS: false
enforceNodeAllocatable: []
failCgroupV1: false
failSwapOn: false
protectKernelDefaults: true
makeIPTablesUtilChains: false
oomScoreAdj: $oom_score
volumePluginDir: /var/lib/volume-plugins
imageGCHighThresholdPercent: 100
evictionHard: {nodefs.available: 100Mi}
# Containers restart and volumes are republished sooner than by default, so they race more often.
syncFrequency: 10s
featureGates: {KubeletCrashLoopBackOffMax: true}
crashLoopBackOff: {maxContainerRestartPeriod: 3s}
END
  daemon containerd --config containerd.toml
  daemon kube-proxy --kubeconfig=admin.conf --cluster-cidr=10.244.0.0/24 --oom-score-adj="$oom_score" \
    --conntrack-max-per-core=0 --conntrack-tcp-timeout-established=0 --conntrack-tcp-timeout-close-wait=0
  daemon keep_pod_logs
  await ctr version
  daemon confined_kubelet --config=kubelet.yaml --kubeconfig=kubelet.conf --node-ip=$address -v=2
  await kubectl wait --for=condition=Ready node/machine
  await kubectl get serviceaccount default
}

cd "$STATE"
isolate
start_control_plane
start_machine
echo "Kubernetes $(kubelet --version | cut -d' ' -f2) is up after $SECONDS s."
cd "$source"
"$@"
