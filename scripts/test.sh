#!/usr/bin/env bash
# scripts/test.sh [--compile] [TIER]: runs a tier of tests, names those that were skipped, and prints
# its CPU time. With --compile it only fills the build cache.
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
compile_only=false
[ "${1:-}" != --compile ] || { compile_only=true; shift; }
go=scripts/go tier=${1:-quick} cores=$(nproc)
mkdir -p bin
export AWS_EC2_METADATA_DISABLED=true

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
export XDG_STATE_HOME=$scratch/state # the first node of each cluster leaves a file there

flags=() test_flags=() timeout=30m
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
  export BUCKETDB_RACE_BINARY=1
  # Reports go to files, since nobody reads the log of a node that its test kills. By default the
  # detector remaps the shadow of each large buffer, which interrupts every core.
  export GORACE="log_path=$scratch/race atexit_sleep_ms=0 clear_shadow_mmap_threshold=33554432"
  ;;
*)
  echo "usage: $0 [--compile] [quick|all|race|race-selection|ecosystem]" >&2
  exit 2
  ;;
esac

# packages_with PATTERN: the packages with a test function whose name begins so. Linking a test binary
# takes seconds, even if none of its tests then runs.
packages_with() {
  "$go" list -e -find -f '{{range .TestGoFiles}}{{$.Dir}}/{{println .}}{{end}}{{range .XTestGoFiles}}{{$.Dir}}/{{println .}}{{end}}' ./... |
    xargs -s 1000000 -d '\n' grep -lP "^func $1" | while read -r file; do dirname ".${file#"$PWD"}"; done | uniq
}

case $tier in
race-selection) selected=$(awk '/^[^#[:space:]]/ && !seen[$1]++ { print "./" $1 }' scripts/race.txt) ;;
ecosystem) selected=$(packages_with TestEcosystem) ;;
*) selected=$(packages_with '(Test(?!Ecosystem)|Example|Fuzz)' | grep -vxE './integration/(layers|internal/apigate)') ;; # make check has those
esac
mapfile -t packages <<<"$selected"

# compile: whatever the tests compile or download, so that no deadline includes it. go test then adds
# only the test files.
compile() {
  local imported
  "$go" build -modfile=scripts/tools/go.mod -o bin/tools/ gotest.tools/gotestsum
  imported=$("$go" list "${flags[@]}" -test -deps -f '{{if not .ForTest}}{{.ImportPath}}{{end}}' "${packages[@]}" ./cmd/bucketdb | grep -v '\.test$')
  mapfile -t imported <<<"$imported"
  "$go" list "${flags[@]}" -export "${imported[@]}" >/dev/null
  case $tier in
  ecosystem) # if one of these fails, its test fails too and says why
    "$go" list -C integration/versity -export . >/dev/null || true
    "$go" list -C integration/zitadel -export . >/dev/null || true
    "$go" run -modfile=scripts/tools/go.mod -exec=true github.com/kubernetes-csi/csi-test/v5/cmd/csi-sanity || true
    "$go" run "$(grep -o 'github.com/CycloneDX/[^ ]*' scripts/release.sh)" version >/dev/null || true
    "$go" run "$(grep -o 'github.com/goreleaser/[^ ]*' scripts/packages/build.sh)" --version >/dev/null || true
    ;;
  quick | all | race)
    "$go" run ./integration/internal/prepare "${test_flags[@]}"
    # Tests build a program with the library, and vet one that imports fmt.
    "$go" build .
    "$go" vet log
    ;;
  esac
}

# run PART ARGUMENTS...: go test, with a line for each package and the failures at the end.
run() {
  bin/tools/gotestsum --format=pkgname --format-hide-empty-pkg --hide-summary=skipped \
    --jsonfile="bin/test-$tier.$1.json" --raw-command -- \
    "$go" test -json "${flags[@]}" "${test_flags[@]}" -vet=off -count=1 -timeout="${TIMEOUT:-$timeout}" "${@:2}"
}

# run_all PARALLEL: all but the ecosystem's tests, in two parts at once. The first waits for real
# processes most of the time, PARALLEL tests at a time, and the second fills the processors.
run_all() {
  # These start first, or they would end the run by themselves.
  local first=(./integration ./fs) others=(./replication/internal/{tree,data,cluster} ./server ./cmd/bucketdb)
  local package status=0
  for package in "${packages[@]}"; do
    case $package in
    ./integration | ./fs | ./internal/diskcache | ./integration/posix | ./storage*) first+=("$package") ;; # their temporary directory is on the disk
    *) others+=("$package") ;;
    esac
  done
  { trap - INT QUIT; run processes -skip='^TestEcosystem' -p=2 -parallel="$1" "${first[@]}"; } & # Ctrl-C ends it too
  TMPDIR=$scratch run others -skip='^TestEcosystem' -p="$cores" -parallel=4 "${others[@]}" || status=$?
  wait $! && return $status
}

run_tier() {
  case $tier in
  quick | all) run_all $((3 * cores)) ;;
  race) run_all "$cores" ;;
  race-selection)
    local tests
    tests=$(awk '/^[^#[:space:]]/ { print $2 }' scripts/race.txt | paste -sd '|')
    TMPDIR=$scratch run all -run="^($tests)\$" -p=2 -parallel=$((2 * cores)) "${packages[@]}"
    ;;
  ecosystem) run all -run='^TestEcosystem' -parallel="$cores" "${packages[@]}" ;;
  esac
}

. scripts/timed.sh
echo "Compiling. The first time takes several minutes."
timed "Compiling for the tier $tier" compile
! $compile_only || exit 0

status=0
rm -f "bin/test-$tier".*.json
timed "The tier $tier" run_tier || status=$?

shopt -s nullglob
for report in "$scratch"/race.*; do
  cat "$report"
  status=1
done
cat /dev/null "bin/test-$tier".*.json | "$go" run ./integration/internal/skipped || status=$?
exit $status
