#!/usr/bin/env bash
# scripts/test.sh [TIER]: runs a tier of tests, and then names those that were skipped.
#
#   all             all but those named TestEcosystem...
#   quick           the same with -short (the default); it is all if BUCKETDB_REQUIRE_ALL=1
#   race            all, with the race detector
#   race-selection  those of scripts/race.txt, with the race detector
#   ecosystem       those named TestEcosystem...
#
# The events of the run are left in bin/, for `make slowest` and `make failures`.
set -euo pipefail
cd "$(dirname "$0")/.."
go=${GO:-go} tier=${1:-quick} cores=$(nproc)
mkdir -p bin
export AWS_EC2_METADATA_DISABLED=true CGO_ENABLED=0

# The monitor thread of each busy Go process wakes every 20 µs. With dozens of nodes on a few cores,
# that costs up to a fifth of their CPU time. Child processes inherit this slack for their timers.
{ echo 1000000 >/proc/self/timerslack_ns; } 2>/dev/null || true

# Most tests keep their nodes in a tmpfs, if one has 4 GiB free and can run programs. They would
# otherwise spend their time in fsync, which a busy disk delays beyond any deadline.
tmpfs=${BUCKETDB_TEST_TMPFS:-/dev/shm}
if ! { [ "$(df -Pk "$tmpfs" | awk 'NR == 2 { print $4 }')" -ge $((4 << 20)) ] &&
  scratch=$(mktemp -d "$tmpfs/bucketdb.XXXX") && cp /bin/true "$scratch" && "$scratch/true"; } 2>/dev/null; then
  rm -rf "${scratch:-}"
  scratch=$(mktemp -d)
fi
trap 'rm -rf "$scratch"' EXIT
export BUCKETDB_TEST_TMPFS=$scratch

flags=(-trimpath) test_flags=() timeout=30m
if [ "$tier" = quick ] && [ "${BUCKETDB_REQUIRE_ALL:-}" != 1 ]; then
  test_flags=(-short)
else
  export BUCKETDB_TEST_DEADLINE=${BUCKETDB_TEST_DEADLINE:-8m}
  timeout=45m
fi
case $tier in
quick | all | ecosystem) ;;
race | race-selection)
  [ "$tier" = race-selection ] || timeout=90m BUCKETDB_TEST_DEADLINE=30m
  flags+=(-race)
  export CGO_ENABLED=1 BUCKETDB_RACE_BINARY=1
  # Reports go to files, since nobody reads the log of a node that its test kills. By default the
  # detector remaps the shadow of each large buffer, which interrupts every core.
  export GORACE="log_path=$scratch/race atexit_sleep_ms=0 clear_shadow_mmap_threshold=33554432"
  ;;
*)
  echo "usage: $0 [quick|all|race|race-selection|ecosystem]" >&2
  exit 2
  ;;
esac

# Whatever the tests compile or download is built before the first of them starts, and so before any
# deadline, one command at a time.

# static ARGUMENTS...: go with the settings of `make build`, whose compiled packages it shares.
static() { CGO_ENABLED=0 GOFLAGS=-trimpath "$go" "$@"; }

# compile PACKAGES...: those, and all that their tests import. go test then adds only the test files.
compile() {
  local imported
  imported=$("$go" list "${flags[@]}" -test -deps -f '{{if not .ForTest}}{{.ImportPath}}{{end}}' "$@" | grep -v '\.test$') || return
  mapfile -t imported <<<"$imported"
  GOGC=300 "$go" list "${flags[@]}" -export "${imported[@]}" >/dev/null # the compiler collects less often
}

echo "Compiling. The first time takes several minutes."
static build -modfile=scripts/tools/go.mod -o bin/tools/ gotest.tools/gotestsum

# run PART ARGUMENTS...: go test, with a line for each package and the failures at the end.
run() {
  bin/tools/gotestsum --format=pkgname --format-hide-empty-pkg --hide-summary=skipped \
    --jsonfile="bin/test-$tier.$1.json" -- "${flags[@]}" "${test_flags[@]}" -vet=off -count=1 \
    -timeout="${TIMEOUT:-$timeout}" "${@:2}"
}

# run_all PARALLEL: all but the ecosystem's tests, in two parts at once. The first waits for real
# processes most of the time, PARALLEL tests at a time, and the second fills the processors.
run_all() {
  local first=(./integration ./fs ./fs/diskcache ./integration/posix ./storage/...) # their temporary directory is on the disk
  local in_check=(./integration/layers ./integration/internal/apigate)
  local longest=(./replication/internal/{tree,data,cluster} ./server ./cmd/bucketdb) # these start first, or they would end the run by themselves
  local named others status=0
  named=$("$go" list "${first[@]}" "${in_check[@]}")
  others=$("$go" list ./... | grep -vxF "$named") || return
  mapfile -t others <<<"$others"
  compile "${first[@]}" "${others[@]}" || return
  static run ./integration/internal/prepare "${test_flags[@]}" || status=$?
  # Tests build a program with the library, and vet one that imports fmt.
  static build . && static vet log || status=$?
  { trap - INT QUIT; run processes -skip='^TestEcosystem' -p=2 -parallel="$1" "${first[@]}"; } & # Ctrl-C ends it too
  TMPDIR=$scratch run others -skip='^TestEcosystem' -p="$cores" -parallel=4 "${longest[@]}" "${others[@]}" || status=$?
  wait $! && return $status
}

status=0
rm -f "bin/test-$tier".*.json
case $tier in
quick | all) run_all $((3 * cores)) || status=$? ;;
race) run_all "$cores" || status=$? ;;
race-selection)
  mapfile -t packages < <(awk '/^[^#[:space:]]/ && !seen[$1]++ { print "./" $1 }' scripts/race.txt)
  tests=$(awk '/^[^#[:space:]]/ { print $2 }' scripts/race.txt | paste -sd '|')
  compile "${packages[@]}" ./cmd/bucketdb
  static run ./integration/internal/prepare -short || status=$?
  TMPDIR=$scratch run all -run="^($tests)\$" -p=2 -parallel=$((2 * cores)) "${packages[@]}" || status=$?
  ;;
ecosystem)
  dirs=$("$go" list -f '{{.Dir}}' ./...) packages=()
  while read -r dir; do
    if grep -qs '^func TestEcosystem' "$dir"/*_test.go; then packages+=("$dir"); fi
  done <<<"$dirs"
  compile "${packages[@]}" ./cmd/bucketdb
  # If one of these fails, its test fails too and says why.
  static -C integration/versity build -o /dev/null . || true
  static -C integration/zitadel build -o /dev/null . || true
  static tool -modfile=scripts/tools/go.mod -n csi-sanity >/dev/null || true
  static run "$(grep -o 'github.com/CycloneDX/[^ ]*' scripts/release.sh)" version >/dev/null || true
  run all -run='^TestEcosystem' -parallel="$cores" "${packages[@]}" || status=$?
  ;;
esac

shopt -s nullglob
for report in "$scratch"/race.*; do
  cat "$report"
  status=1
done
cat /dev/null "bin/test-$tier".*.json | static run ./integration/internal/skipped || status=$?
exit $status
