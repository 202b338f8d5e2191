#!/usr/bin/env bash
# Three nodes on loopback, with their data below ./data/cluster, until Ctrl-C.
# Their APIs are at 127.0.0.1:9080, :9081 and :9082. The cluster has a secret only if its nodes ask for credentials
# (BUCKETDB_REQUIRE_AUTH, BUCKETDB_ROOT_USER): without one, its nodes talk only to this user and root.
set -euo pipefail
cd "$(dirname "$0")/.."
bin=${BUCKETDB_RUN_BINARY:-$PWD/bin/bucketdb}
data=${BUCKETDB_RUN_DATA:-$PWD/data/cluster}
read -ra api <<<"${BUCKETDB_RUN_APIS:-127.0.0.1:9080 127.0.0.1:9081 127.0.0.1:9082}"
read -ra peer <<<"${BUCKETDB_RUN_PEERS:-127.0.0.1:8080 127.0.0.1:8081 127.0.0.1:8082}"
read -ra s3 <<<"${BUCKETDB_RUN_S3-127.0.0.1:9000 127.0.0.1:9001 127.0.0.1:9002}" # empty: none
[ -x "$bin" ] || { echo "run_cluster.sh: $bin is not there: run 'make build' first" >&2; exit 1; }
. scripts/ports.sh
need_free 'BUCKETDB_RUN_APIS="127.0.0.1:9180 127.0.0.1:9181 127.0.0.1:9182", and BUCKETDB_RUN_PEERS and BUCKETDB_RUN_S3 likewise' "${api[@]}" "${peer[@]}" "${s3[@]}"
export XDG_STATE_HOME=$(realpath -m "$data") # removing the data then removes all traces of the cluster
mkdir -p "$data" && [ -w "$data" ] || { echo "run_cluster.sh: you may not write to $data: choose another directory with BUCKETDB_RUN_DATA" >&2; exit 1; }

pids=()
cleanup() {
  trap - EXIT INT TERM
  for pid in "${pids[@]}"; do kill "$pid" 2>/dev/null || true; done
  for pid in "${pids[@]}"; do wait "$pid" 2>/dev/null || true; done
}
trap cleanup EXIT
trap 'exit 0' INT TERM

# start I FLAG...: node I of three, with its log in a file, in a session of its own: Ctrl-C is for this script.
start() {
  local i=$1 dir=$data/n$(($1 + 1))
  shift
  mkdir -p "$dir"
  setsid "$bin" server -id "n$((i + 1))" -api "${api[i]}" -http "${peer[i]}" -s3 "${s3[i]:-}" -metadata "$dir/metadata" -storage "$dir/chunks" "$@" >>"$dir/log" 2>&1 &
  pids+=($!)
}

# ready I: until node I answers, or has ended.
ready() {
  until "$bin" health --endpoint "http://${api[$1]}" >/dev/null 2>&1; do
    kill -0 "${pids[$1]}" 2>/dev/null || { tail -n 5 "$data/n$(($1 + 1))/log" >&2; exit 1; }
    sleep 0.1
  done
}

fresh=; [ -e "$data/n2" ] || [ -e "$data/n3" ] || fresh=1
if [ -n "$fresh" ]; then
  start 0 -bootstrap=true
  ready 0 # it is alone, and may make a secret
else
  for node in n1 n2 n3; do
    [ -e "$data/$node" ] || { echo "run_cluster.sh: $data/$node is missing: put it back, or remove $data to start a new, empty cluster" >&2; exit 1; }
  done
  start 0 -join "${peer[1]},${peer[2]}" # with an empty directory, it must not start a second cluster
fi
secret=()
[ -e "$data/n1/metadata/cluster.secret" ] && secret=(-cluster-secret-file "$data/n1/metadata/cluster.secret")
start 1 -join "${peer[0]},${peer[2]}" "${secret[@]}"
start 2 -join "${peer[0]},${peer[1]}" "${secret[@]}"
for i in 0 1 2; do ready "$i"; done

# The nodes serve before each has its copies. Until they do, the cluster cannot lose one.
keys=$data/n1/metadata/root.credentials credentials=()
[ ! -e "$keys" ] || credentials=(--credentials-file "$keys")
"$bin" health --endpoint "http://${api[0]}" --nodes 3 --wait 1m "${credentials[@]}" >/dev/null ||
  echo "run_cluster.sh: the cluster serves, but cannot lose a node yet: see 'bin/bucketdb cluster status'" >&2

cat <<TEXT

A cluster of three nodes is running:

  n1  http://${api[0]}   n2  http://${api[1]}   n3  http://${api[2]}
  S3  ${s3[*]:-}, with the keys in $data/n1/metadata/root.credentials
  data and logs in $data

Try, in another terminal:

  export BUCKETDB_ENDPOINT=http://${api[0]},http://${api[1]},http://${api[2]}
  bin/bucketdb mb demo && bin/bucketdb cp README.md bd://demo/README.md
  curl http://${api[2]}/objects/demo/README.md

Ctrl-C stops it; the data stays.
TEXT
wait "${pids[@]}"
