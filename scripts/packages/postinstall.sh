#!/bin/sh
# Runs after an installation or an upgrade, and starts and restarts nothing. dpkg passes
# "configure [OLD-VERSION]", and rpm the number of versions that are installed.
set -e
case "$1:${2:-}" in
configure: | 1:)
  echo "BucketDB is installed, and nothing was started. 'bucketdb setup' creates a node on this machine."
  ;;
configure:* | [2-9]:)
  echo "BucketDB is upgraded, and nothing was restarted: running nodes and mounts keep the old program."
  echo "Restart the nodes one at a time, then reload the mounts: /usr/share/doc/bucketdb/docs/operate/upgrades.md"
  ;;
*) exit 0 ;;
esac

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi

# What was installed by hand takes precedence, and is the operator's to remove.
if [ -e /usr/local/bin/bucketdb ] && [ "$(readlink -f /usr/local/bin/bucketdb)" != /usr/bin/bucketdb ]; then
  echo "Warning: /usr/local/bin/bucketdb hides the package's program from the shell, while mount and umount"
  echo "now run the package's. To use the package's everywhere: ln -sf /usr/bin/bucketdb /usr/local/bin/"
fi
for unit in /etc/systemd/system/bucketdb.service /etc/systemd/system/bucketdb@.service; do
  if [ -f "$unit" ] && [ ! -L "$unit" ]; then
    echo "Warning: $unit overrides the package's unit. Unless you have changed it:"
    echo "rm $unit && systemctl daemon-reload, then 'systemctl reenable' each node's unit."
  fi
done
