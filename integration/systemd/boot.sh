#!/usr/bin/env bash
# boot.sh DEBIAN DIST STATE CGROUP: boots the tree DEBIAN until it powers off or CGROUP is killed.
# Its changes and its disks are in STATE. It sees the release DIST in /dist, and three empty
# filesystems in /hardware. All mounts are in a namespace that ends with it.
set -euo pipefail
debian=$1 dist=$2 state=$3 cgroup=$4
if [ -z "${UNSHARED:-}" ]; then
  echo $$ >"$cgroup/cgroup.procs"
  UNSHARED=1 exec unshare --mount --cgroup --pid --fork --mount-proc --propagation=private bash "$0" "$@"
fi

# systemd-nspawn sees only its own control group, and leaves no files in the host's /run.
umount --recursive --lazy /sys/fs/cgroup
mount -t cgroup2 cgroup /sys/fs/cgroup
mount -t tmpfs run /run

cd "$state"
mkdir root changes work
mount -t overlay root -o "lowerdir=$debian,upperdir=changes,workdir=work" root
chmod 755 root
for disk in 1 2 3; do
  /sbin/mkfs.ext4 -q disk$disk.img 20G
  mkdir -p hardware/$disk
  mount -o loop,noinit_itable disk$disk.img hardware/$disk
done

while :; do
  systemd-nspawn --boot --directory=root --machine=test --register=no --keep-unit --private-network --link-journal=no \
    --resolv-conf=off --timezone=off --console=read-only --bind=/dev/fuse --bind-ro="$dist:/dist" --bind="$state/hardware:/hardware" && exit
  [ $? -eq 133 ] # a reboot
done
