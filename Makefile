# What a person types. Everything sets itself up. docs/develop/testing.md says what CI runs.

export GO ?= go
BUDGET  ?= 45m
COVER   ?= ./replication/...,./fs/internal/...

# scripts/go has the build settings, so that all targets share their compiled packages.
SOAK   = AWS_EC2_METADATA_DISABLED=true scripts/go run ./integration/internal/soak -budget $(BUDGET) $(if $(SEED),-seed $(SEED))
KERNELS = scripts/go run ./integration/internal/kernels $(if $(filter 1,$(KVM)),-kvm)

.PHONY: run go build test test-all test-race test-race-selection test-stressed test-ecosystem test-kernels test-kernels-smoke test-kubernetes test-systemd slowest failures full full-releases full-nemesis full-rest full-exercise search build-search search-planted cross check check-format check-vet check-static check-gates bench bench-full docker release setup setup-ecosystem try-setup clean

## run: build, start a node on ./data, mount it at ./mnt, until Ctrl-C
run: build
	@scripts/run.sh

# go: says what to do where Go is missing or too old
go:
	@scripts/need_go.sh "$(GO)"

## build: one static binary, bin/bucketdb
build: go
	@[ -e bin/bucketdb ] || echo "Building BucketDB. The first time takes a few minutes."
	@scripts/go build -ldflags "-s -w" -o bin/bucketdb ./cmd/bucketdb

## setup: install the small programs that `make test` drives (fuse3, rsync, git, sqlite3, ...) where they are missing
setup:
	@scripts/setup.sh

## setup-ecosystem: those, and Docker, Chromium, Helm, Prometheus and S3 clients
setup-ecosystem:
	@scripts/setup.sh ecosystem

# try-setup: setup, if that takes no password. A test that lacks a program is skipped.
try-setup:
	@SUDO="sudo -n" scripts/setup.sh >/dev/null 2>&1 || echo "Some programs are missing, so their tests are skipped. 'make setup' installs them."

## test: the tests that need only Go, FUSE and small programs, without the long ones; TIMEOUT bounds each package
test: go try-setup
	@scripts/test.sh

## test-all: those and the long ones
test-all: go try-setup
	@scripts/test.sh all

## test-race: the tests of test-all, and the processes that they start, with the race detector
test-race: go try-setup
	@scripts/test.sh race

## test-race-selection: only the tests of scripts/race.txt, with the race detector
test-race-selection: go try-setup
	@scripts/test.sh race-selection

## test-stressed: `make test` beside four busy loops, and again while it is stopped for 3 s every 30 s
test-stressed: go try-setup
	@scripts/stress.sh busy scripts/test.sh
	@scripts/stress.sh stop scripts/test.sh

## test-ecosystem: the other tests, which are named TestEcosystem...
test-ecosystem: go setup-ecosystem
	@scripts/test.sh ecosystem

## test-kernels: the mount's tests under Debian's Linux 5.10, 6.1 and 6.12 in qemu; KERNEL and ONLY choose, KVM=1 uses KVM, and ARGS are flags
test-kernels: go
	@scripts/setup.sh kernels
	@$(KERNELS) $(if $(KERNEL),-kernels=$(KERNEL)) $(if $(ONLY),-only='$(value ONLY)') $(ARGS)

## test-kernels-smoke: a few of them under 6.1
test-kernels-smoke: go
	@scripts/setup.sh kernels
	@$(KERNELS) -kernels=6.1 -selection=scripts/kernels-smoke.txt

## test-kubernetes: the chart and the CSI driver on a real kubelet, as root; RUN selects tests
test-kubernetes: go setup
	@integration/kubernetes/run.sh

## test-systemd: a release's packages, its units and setup under a real systemd in a container, as root; RUN selects scenarios
test-systemd: go
	@scripts/setup.sh systemd
	@BUCKETDB_REQUIRE_ALL=1 BUCKETDB_DIST=$(abspath $(DIST)) TAGS=systemd scripts/go test -vet=off -count=1 -v -timeout=60m -run='TestRelease/$(value RUN)' ./integration/systemd

## slowest: the slowest tests of the last run of each tier, by the clock and by CPU time
slowest:
	@echo "The ten slowest tests:"
	@cat bin/test*.json | grep -v '"Test":"[^"]*/' | bin/tools/gotestsum tool slowest --num 10
	@echo "The ten that take most CPU time, of those with a process of their own:"
	@cat bin/test*.json | grep -o '[0-9.]* s of CPU time: [A-Za-z0-9_]*' | sort -rn | head -10

## failures: why tests failed in the last run of each tier, without the nodes' logs
failures:
	@cat bin/test*.json | scripts/go run ./integration/internal/failures

## full: tests at their full sizes, for BUDGET; SEED repeats a run. full-PART spends all of BUDGET on one part.
full: go setup-ecosystem
	@$(SOAK)
full-releases full-nemesis full-exercise: go setup
	@$(SOAK) -part $(@:full-%=%)
full-rest: go setup-ecosystem
	@$(SOAK) -part rest

## search: search worlds in which all features meet, for BUDGET; SEED and ONLY repeat one, and ARGS are flags
search: build-search
	@bin/search -test.run='^TestSearch$$' -keep=bin/findings -budget=$(BUDGET) $(if $(SEED),-seed=$(SEED)) $(if $(ONLY),-only=$(ONLY)) $(ARGS)
build-search: go
	@GOGC=300 TAGS=search scripts/go test -vet=off -ldflags=-w $(if $(COVER),-coverpkg=$(COVER)) -c -o bin/search ./fs/internal/search

## search-planted: plant bugs, and fail unless the search finds each within ten minutes
search-planted: go
	@scripts/go run ./integration/internal/planted

## cross: type-check and vet what runs on macOS and Windows, for one architecture each; `make full` links it
cross: go
	@scripts/go run -exec 'env GOOS=darwin GOARCH=arm64' ./integration/internal/sourcevet . ./storage/vfs ./backup ./server/api ./cmd/bucketdb/...
	@scripts/go run -exec 'env GOOS=windows GOARCH=amd64' ./integration/internal/sourcevet ./server/api ./cmd/bucketdb/...

## check: cross, formatting, vet, staticcheck, layering, and compatibility with the releases
check check-static: export GOGC ?= 300
check: go
	@$(MAKE) --no-print-directory -j2 check-format check-vet cross check-static check-gates
check-format:
	@unformatted=$$(gofmt -l $$(git ls-files -co --exclude-standard '*.go' 2>/dev/null || find . -name '*.go')); \
	  if [ -n "$$unformatted" ]; then echo "run gofmt -w on:" $$unformatted; exit 1; fi
check-vet:
	@TAGS=guest,kubernetes,systemd,full scripts/go vet ./...
# These two use the packages that vet has compiled.
check-static: check-vet
	@TAGS=guest,kubernetes,systemd,full scripts/go run honnef.co/go/tools/cmd/staticcheck ./...
check-gates: check-vet
	@scripts/go test -vet=off -count=1 ./integration/layers ./integration/internal/apigate

## bench: this build beside the latest release, go-fuse's loopback and installed peers, as a tenant, on one node and on three; ARGS are flags
bench: go setup
	@scripts/go run ./integration/bench $(ARGS)

## bench-full: the same with the optional lines, and also beside the bare disk, bare HTTP servers and the first release
bench-full: go setup
	@scripts/go run ./integration/bench -all -no-delay -beside release,first,loopback,disk,http,minio,weed $(ARGS)

## docker: an image FROM scratch around the static binary
docker: build
	@docker build -t bucketdb -t "$$(bin/bucketdb --version | tr ' ' :)" .

## release: dist/ with tarballs for Linux, macOS and Windows, .deb and .rpm packages, what is in them (SBOM), and SHA256SUMS; the same bytes for everybody
release:
	@scripts/release.sh

clean:
	@rm -rf bin dist
