#!/usr/bin/env bash
# build.sh TREE OUT [REVISION]: makes a .deb and an .rpm in OUT from TREE, which is an unpacked
# release for Linux, named bucketdb-VERSION-linux-ARCH. REVISION counts the packages of one version.
set -euo pipefail
tree=$(realpath "$1") out=$(realpath "$2") here=$(realpath "$(dirname "$0")")
[[ ${tree##*/} =~ ^bucketdb-(.+)-linux-([a-z0-9]+)$ ]] || { echo "$0: $1 is not named bucketdb-VERSION-linux-ARCH" >&2; exit 2; }
export VERSION=${BASH_REMATCH[1]} ARCH=${BASH_REMATCH[2]} REVISION=${3:-1}
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(stat -c %Y "$tree/bucketdb")}
export SOURCE_DATE_EPOCH

umask 022
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
cd "$stage"
cp -r "$tree" doc
mv doc/{bucketdb,man,completions,systemd} .
cp "$here"/* .
gzip -9n man/*.1
sed -i 's|^ExecStart=/usr/local/bin/|ExecStart=/usr/bin/|' systemd/*.service
install -D -t doc/examples systemd/*.mount
{ cat doc/LICENSE; printf '\nThe dashboard includes uPlot:\n\n'; cat doc/uPlot.LICENSE.txt; } >copyright
find . -type d -exec chmod 755 {} + -o -exec chmod 644 {} + # those of a checkout depend on its umask
find . -exec touch -d "@$SOURCE_DATE_EPOCH" {} + # nfpm keeps the times of the files in a tree

for format in deb rpm; do
  "$here/../go" run github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1 package --packager $format --target "$out" >log 2>&1 ||
    { cat log >&2; exit 1; }
done
