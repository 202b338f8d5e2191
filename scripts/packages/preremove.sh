#!/bin/sh
# Before a removal, but not an upgrade, stops the nodes whose unit is about to go. They stay enabled,
# and so return at the first boot after a new installation. dpkg passes "remove", and rpm 0.
set -e
case "$1" in remove | 0) ;; *) exit 0 ;; esac
[ -d /run/systemd/system ] || exit 0

units=
for unit in $(systemctl list-units --plain --no-legend --full --state=active,activating,reloading,deactivating \
  'bucketdb.service' 'bucketdb@*.service' | cut -d' ' -f1); do
  case "$(systemctl show --property=FragmentPath --value "$unit")" in
  /usr/lib/* | /lib/*) units="$units $unit" ;;
  esac
done

# A mount would go on accepting writes that it can never store without those nodes.
mounts=$(while read -r _ dir type _; do [ "$type" != fuse.bucketdb ] || printf '  %s\n' "$dir"; done </proc/self/mounts)
if [ -n "$units" ] && [ -n "$mounts" ]; then
  echo "Removing BucketDB stops this machine's nodes, which these mounts may need to store their data:" >&2
  printf '%s\n' "$mounts" >&2
  echo "Unmount them, and then remove the package again." >&2
  exit 1
fi

for unit in $units; do
  echo "Stopping $unit."
  systemctl stop "$unit" || true
done
