#!/usr/bin/env bash
# make release: for each platform a tarball with the binary, its manual, completions and units, and a list of all that is in
# the binary (CycloneDX); for Linux also a .deb and an .rpm; and SHA256SUMS.
# The same commit and the same version of Go make the same bytes, wherever they are.
set -euo pipefail
cd "$(dirname "$0")/.."
out=${1:-dist}
[ -z "$(git status --porcelain)" ] || { echo "make release: a release is made of a commit: commit or stash what 'git status' shows" >&2; exit 1; }
[ ! -e "$out" ] || { echo "make release: $out is there already: move it away" >&2; exit 1; }

unset GO TAGS GOFLAGS GOOS GOARCH GOAMD64 GOARM64 GOEXPERIMENT
SOURCE_DATE_EPOCH=$(git log -1 --format=%ct)
export LC_ALL=C SOURCE_DATE_EPOCH
umask 022
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
build() { [ -e "$tmp/$1-$2" ] || GOOS=$1 GOARCH=$2 scripts/go build -buildvcs=true -ldflags "-s -w" -o "$tmp/$1-$2" ./cmd/bucketdb; }

build "$(go env GOHOSTOS)" "$(go env GOHOSTARCH)"
here=$tmp/$(go env GOHOSTOS)-$(go env GOHOSTARCH)
"$here" man "$tmp/man" # with the date of the commit
version=$("$here" --version) # formats.Release
version=${version#bucketdb }
mkdir -p "$out" "$tmp/completions"
out=$(cd "$out" && pwd)
"$here" completion bash >"$tmp/completions/bucketdb.bash"
"$here" completion zsh >"$tmp/completions/_bucketdb"
"$here" completion fish >"$tmp/completions/bucketdb.fish"

# The dashboard embeds uPlot, which is not a Go module.
uplot='{"type": "library", "name": "uplot", "version": "1.6.32", "purl": "pkg:npm/uplot@1.6.32", "licenses": [{"license": {"id": "MIT"}}]}'
targets="darwin-amd64 darwin-arm64 windows-amd64 linux-amd64 linux-arm64"
if [ -n "${BUCKETDB_RELEASE_ARCH:-}" ]; then # only Linux, for these architectures
  targets=$(printf 'linux-%s ' $BUCKETDB_RELEASE_ARCH)
fi
for target in $targets; do
  name=bucketdb-$version-$target
  binary=$tmp/$name/bucketdb
  [[ $target != windows-* ]] || binary+=.exe
  mkdir "$tmp/$name"
  build "${target%-*}" "${target#*-}"
  cp "$tmp/$target" "$binary"
  cp -r "$tmp/man" "$tmp/completions" LICENSE server/internal/dashboard/static/uPlot.LICENSE.txt "$tmp/$name/"
  git ls-files -z '*.md' 'docs/*' ':!*.go' | xargs -0 cp --parents -t "$tmp/$name" # the README, and what it links to
  [[ $target != linux-* ]] || cp -r cmd/bucketdb/internal/service/units "$tmp/$name/systemd"
  tar -C "$tmp" --sort=name --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX --mtime="@$SOURCE_DATE_EPOCH" -c "$name" | gzip -n >"$out/$name.tar.gz"
  [[ $target != linux-* ]] || scripts/packages/build.sh "$tmp/$name" "$out"
  scripts/go run github.com/CycloneDX/cyclonedx-gomod/cmd/cyclonedx-gomod@v1.10.0 bin -json -std -noserial -notimestamp -version "v$version" -output "$tmp/sbom" "$binary" 2>"$tmp/log" ||
    { cat "$tmp/log" >&2; exit 1; }
  awk -v more="$uplot" '{ print } /^  "components": \[$/ { print "    " more ","; found = 1 } END { exit !found }' "$tmp/sbom" >"$out/$name.cdx.json"
done
cd "$out"
sha256sum -- * >"$tmp/sums"
mv "$tmp/sums" SHA256SUMS
cat SHA256SUMS
