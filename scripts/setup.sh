#!/usr/bin/env bash
# scripts/setup.sh [ecosystem|kernels|systemd]: installs the programs that `make test` drives, or also
# those of the target `make test-NAME`, where they are missing. Quiet unless it fails.
set -euo pipefail

missing=()
need() { command -v "$1" >/dev/null || missing+=("$2"); }
need fusermount3 fuse3
need rsync rsync
need setfacl acl
need git git
need sqlite3 sqlite3
need curl curl
need perl perl
python3 -c 'import json' 2>/dev/null || missing+=(python3)
need gcc gcc # the race detector links with it
[ -e /usr/include/stdio.h ] || missing+=(libc6-dev)
need ip iproute2 # the nemesis cuts the network between nodes
need iptables-restore iptables
need mkfs.ext4 e2fsprogs # disks that die are filesystems on loop devices
monitoring() { true; }
charts() { true; }
leaving() { true; }
proxy() { true; }
shares() { true; }
if [ "${1:-}" = kernels ]; then
  need qemu-system-x86_64 qemu-system-x86
  need /sbin/depmod kmod
  need xz xz-utils
  [ -e /usr/share/keyrings/debian-archive-keyring.gpg ] || missing+=(debian-archive-keyring)
fi
if [ "${1:-}" = systemd ]; then
  need systemd-nspawn systemd-container
  need /usr/sbin/debootstrap debootstrap
  need /sbin/mkfs.ext4 e2fsprogs
  [ -e /usr/share/keyrings/debian-archive-keyring.gpg ] || missing+=(debian-archive-keyring)
fi
if [ "${1:-}" = ecosystem ]; then
  need aws awscli # these are clients of S3
  need s3cmd s3cmd
  need rclone rclone
  python3 -c 'import boto3' 2>/dev/null || missing+=(python3-boto3)
  python3 -c 'import requests' 2>/dev/null || missing+=(python3-requests) # the examples use it
  need node nodejs # S3 through the AWS SDK for JavaScript, and npm brings axe-core and oidc-provider
  need npm npm
  need chromium chromium # the dashboard is tested in it
  need rpm rpm # reads the .rpm of a release
  need groff groff-base # reads the manual
  need systemd-analyze systemd # looks at the units
  [ -e /usr/share/bash-completion/bash_completion ] || missing+=(bash-completion)
  need smbclient smbclient # the shares of docs/use/nfs-smb.md
  need smbpasswd samba-common-bin
  need dockerd docker.io # the image and the compose file
  need docker-compose docker-compose
  monitoring() { command -v prometheus && command -v promtool; } >/dev/null
  proxy() { command -v nginx; } >/dev/null # the configuration of docs/operate/proxy.md
  shares() { smbd --version; } >/dev/null 2>&1 # it runs only with the libraries of its own version
  charts() { command -v helm || ! command -v micromamba; } >/dev/null # Debian has no helm, conda-forge has
  leaving() { { command -v minio && command -v mcli; } || ! command -v micromamba; } >/dev/null # likewise; "mc" is also Midnight Commander
fi
wanted="${missing[*]}$(monitoring || echo ' prometheus')$(proxy || echo ' nginx')$(shares || echo ' samba')$(charts || echo ' helm')$(leaving || echo ' minio')"
[ -n "$wanted" ] || exit 0

if ! command -v apt-get >/dev/null; then
  echo "setup: please install $wanted; this script knows only apt-get" >&2
  exit 1
fi
sudo=""
[ "$(id -u)" -eq 0 ] || sudo=${SUDO:-sudo}
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
export DEBIAN_FRONTEND=noninteractive
install_missing() {
  $sudo apt-get update && { [ ${#missing[@]} -eq 0 ] || $sudo apt-get install -y --no-install-recommends "${missing[@]}"; } || return
  # Their programs alone: the packages would have a server run from now on.
  monitoring || (cd "$tmp" && apt-get download prometheus && dpkg-deb -x prometheus_*.deb . && $sudo install usr/bin/prometheus usr/bin/promtool /usr/local/bin/) || return
  proxy || (cd "$tmp" && apt-get download nginx && dpkg-deb -x nginx_*.deb . && $sudo install usr/sbin/nginx /usr/local/bin/) || return
  shares || (cd "$tmp" && $sudo apt-get install -y --no-install-recommends samba-libs && apt-get download samba && dpkg-deb -x samba_*.deb . && $sudo install usr/sbin/smbd /usr/local/bin/) || return
  charts || { micromamba create -y -p "$tmp/helm" -c conda-forge kubernetes-helm && $sudo install "$tmp/helm/bin/helm" /usr/local/bin/; } || return
  leaving || { micromamba create -y -p "$tmp/minio" -c conda-forge minio-server minio-client && $sudo install "$tmp/minio/bin/minio" /usr/local/bin/ &&
    $sudo install "$tmp/minio/bin/mc" /usr/local/bin/mcli; }
}
if ! install_missing >"$tmp/log" 2>&1; then
  cat "$tmp/log" >&2
  echo "setup: could not install $wanted; install them by hand and run this again" >&2
  exit 1
fi
