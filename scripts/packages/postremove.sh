#!/bin/sh
# Runs after a removal, a purge or an upgrade. It must never delete data, configuration, secrets or
# the user. dpkg passes "remove" for a removal, also ahead of a purge, and rpm 0.
set -e
case "$1" in remove | 0) ;; *) exit 0 ;; esac

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi
echo "BucketDB is removed. Its data, /etc/bucketdb and the user bucketdb stay, also after a purge."

if [ -x /usr/local/bin/bucketdb ]; then
  echo "To make umount wait for the data of a mount: ln -s /usr/local/bin/bucketdb /sbin/umount.fuse.bucketdb"
elif grep -qs '^[^#]*[[:space:]]fuse\.bucketdb[[:space:]]' /proc/self/mounts /etc/fstab; then
  echo "Warning: mounts of BucketDB go on, but cannot be mounted again. Run 'sync DIR' before you unmount"
  echo "one, and remove its line from /etc/fstab."
fi
