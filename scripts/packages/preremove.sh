#!/bin/sh
# Before a removal, but not an upgrade, stops the nodes whose unit is about to go. They stay enabled,
# and so return at the first boot after a new installation. dpkg passes "remove", and rpm 0.
set -e
case "$1" in remove | 0) ;; *) exit 0 ;; esac
[ -d /run/systemd/system ] || exit 0

systemctl list-units --plain --no-legend --full 'bucketdb.service' 'bucketdb@*.service' | while read -r unit _; do
  case "$(systemctl show --property=FragmentPath --value "$unit")" in
  /usr/lib/* | /lib/*)
    echo "Stopping $unit."
    systemctl stop "$unit" || true
    ;;
  esac
done
