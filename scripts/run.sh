#!/usr/bin/env bash
# make run: one node on ./data, mounted at ./mnt, until Ctrl-C.
set -euo pipefail
cd -P "$(dirname "$0")/.."
bin=${BUCKETDB_RUN_BINARY:-$PWD/bin/bucketdb}
data=${BUCKETDB_RUN_DATA:-$PWD/data}
mnt=${BUCKETDB_RUN_MOUNT:-$PWD/mnt}
mnt=$(realpath -m "$(dirname "$mnt")")/$(basename "$mnt") # as the table of mounts has it
api=${BUCKETDB_RUN_API:-127.0.0.1:9080}
url=http://$api
s3=${BUCKETDB_RUN_S3-127.0.0.1:9000} # empty: none
refuse() { printf 'make run: %s\n' "$@" >&2; exit 1; }

. scripts/ports.sh
need_free "BUCKETDB_RUN_API=127.0.0.1:9081 BUCKETDB_RUN_S3=127.0.0.1:9001 make run" "$api" $s3

# ours: whether a mount of BucketDB is on $mnt. The table tells that of dead ones, too, which nobody can look at.
ours() {
  local at type
  while read -r _ at type _; do
    [ "$type" != fuse.bucketdb ] || [ "$(printf %b "${at//\\/\\0}")" != "$mnt" ] || return 0
  done </proc/self/mounts
  return 1
}
if ours; then
  ! timeout 3 ls "$mnt" >/dev/null 2>&1 ||
    refuse "BucketDB is mounted on $mnt, by a node that runs. Stop that, or choose another directory: BUCKETDB_RUN_MOUNT=~/bucketdb make run"
  # No node is behind it: it was killed, and could not clean up.
  "$bin" umount --lazy "$mnt" || ! ours || refuse "an earlier mount is left on $mnt. End it as the user who made it, or as root: umount -l $mnt"
fi
mkdir -p "$data" 2>/dev/null && [ -w "$data" ] ||
  refuse "you may not write to $data, perhaps since root ran this before." \
    "Make it yours (sudo chown -R $(id -u) $data), or choose another directory: BUCKETDB_RUN_DATA=~/bucketdb-data make run"
mkdir -p "$mnt" || true # the mount says what is wrong with it

# A session of its own: Ctrl-C is for this script, which unmounts before the server ends. What it prints of root's
# credentials is in their file, and shown below.
setsid "$bin" server -id n1 -api "$api" -metadata "$data/metadata" -storage "$data/chunks" -s3 "$s3" \
  --log-level warn >/dev/null &
server=$! mounted=""
cleanup() {
  trap - EXIT
  trap '' INT TERM HUP PIPE # it takes a moment, and who reads this may be gone
  if [ -n "$mounted" ] && ours && ! "$bin" umount "$mnt" 2>/dev/null && ours; then
    echo "A program still uses $mnt, perhaps a shell that is in there: the mount ends with it." 2>/dev/null || true
    "$bin" umount --lazy "$mnt" || true
  fi
  kill "$server" 2>/dev/null || true
  wait "$server" 2>/dev/null || true
}
trap cleanup EXIT
trap 'exit 0' INT TERM HUP

until "$bin" health --endpoint "$url" >/dev/null 2>&1; do
  kill -0 "$server" 2>/dev/null || { wait "$server"; exit 1; } # it has said why
  sleep 0.1
done

# Paths as they are typed in this directory; the command line finds the usual address by itself, unless it is
# connected to another cluster.
data=${data#"$PWD/"} at=${mnt#"$PWD/"} run=${bin#"$PWD/"}
file=$data/metadata/root.credentials keys=""
if [ -r "$file" ] && [ -t 1 ]; then # any other output may be a log
  keys="$(sed -n 's/^access_key = //p' "$file"), secret $(sed -n 's/^secret_key = //p' "$file") (kept in $file)"
elif [ -r "$file" ]; then
  keys="in $file"
fi
endpoint=""
[ "$api" = 127.0.0.1:9080 ] && [ ! -e "${XDG_CONFIG_HOME:-${HOME:-}/.config}/bucketdb/config.yaml" ] || endpoint=" --endpoint $url"
login="no login needed"
if [ -n "${BUCKETDB_REQUIRE_AUTH:-}${BUCKETDB_ROOT_USER:-}" ]; then
  login="log in with the key below"
  export BUCKETDB_CREDENTIALS_FILE=$file
fi
# The top directory is root's, and so is all that REST and S3 create. Another user could not write there.
owner=()
[ "$(id -u)" = 0 ] || owner=(--uid "$(id -u)" --gid "$(id -g)")
mounted=yes
if "$bin" mount "$mnt" --endpoint "$url" --background "${owner[@]}"; then
  files="$at, where each folder is a bucket"
  store="mkdir $at/demo && cp README.md $at/demo/"
else
  files="not mounted: see above. Everything else works"
  store="$run mb demo$endpoint && $run cp README.md bd://demo/README.md$endpoint"
fi

cat <<TEXT

BucketDB is running.

  Dashboard  $url ($login)
  Files      $files${s3:+
  S3         http://$s3}${keys:+
  Key        $keys}

Try, in another terminal:

  $store
  curl $url/objects/demo/README.md
  $run ls demo$endpoint

Ctrl-C stops it. The data stays in $data.
TEXT
status=0
wait "$server" || status=$?
echo "make run: the node has ended. Start it again with: make run" >&2
exit "$status"
