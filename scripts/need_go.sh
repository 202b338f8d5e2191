#!/usr/bin/env bash
# need_go.sh [GO]: whether this machine can build BucketDB, and what to do where it cannot.
set -euo pipefail
cd "$(dirname "$0")/.."
go=${1:-go}
need=$(sed -n 's/^go //p' go.mod)
refuse() { printf 'make: %s\n' "$@" >&2; exit 1; }

[ "$(uname -s)" = Linux ] || refuse "BucketDB runs on Linux. On this system, do the same in a virtual machine or a container."
if ! command -v "$go" >/dev/null; then
  [ "$go" != go ] || [ ! -x /usr/local/go/bin/go ] || refuse "Go is installed, but your shell does not find it: export PATH=\$PATH:/usr/local/go/bin"
  refuse "Go is not installed. Get version $need or newer from https://go.dev/dl/"
fi
older() { [ "$1" != "$2" ] && [ "$(printf '%s\n' "$1" "$2" | sort -V | head -n 1)" = "$1" ]; }
have=$(GOTOOLCHAIN=local "$go" env GOVERSION) # of releases "go1.27.5"; others know what they do
if [[ $have =~ ^(go([0-9.]+).*)?$ ]] && have=${BASH_REMATCH[2]:-1.15} && older "$have" "$need"; then
  # From 1.21 on Go fetches the version that a module asks for, unless it was told not to, as some distributions do.
  older "$have" 1.21 && refuse "This Go is $("$go" version | cut -d ' ' -f 3), which is too old. Get version $need or newer from https://go.dev/dl/"
  [ "$("$go" env GOTOOLCHAIN)" != local ] || refuse "This Go is $have, and $need is needed. Have Go fetch it: export GOTOOLCHAIN=auto" "or get it from https://go.dev/dl/"
fi
