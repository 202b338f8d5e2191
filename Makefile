# What a person types. Everything sets itself up; `make test` is all that CI runs beside `make check`.

GO      ?= go
TIMEOUT ?= 50m

.PHONY: run go build test full full-nemesis full-rest full-exercise check bench docker release setup clean

## run: build, start a node on ./data, mount it at ./mnt, until Ctrl-C
run: build
	@scripts/run.sh

# go: says what to do where Go is missing or too old
go:
	@scripts/need_go.sh "$(GO)"

## build: one static binary, bin/bucketdb
build: go
	@[ -e bin/bucketdb ] || echo "Building BucketDB. The first time takes a few minutes."
	@CGO_ENABLED=0 $(GO) build -trimpath -ldflags "-s -w" -o bin/bucketdb ./cmd/bucketdb

## setup: the programs that the tests drive (fuse3, rsync, git, sqlite3); installed when they are missing
setup:
	@scripts/setup.sh

## test: every test, with the race detector
test: go setup
	@$(GO) test -race -timeout $(TIMEOUT) ./...

## full: the same with the full sizes and rounds; takes hours, most of them in the millions of operations of the
## exercisers. Its parts run by themselves, too, on a machine that does nothing else: a node that gets no processor misses its deadlines,
## and the mount namespaces of another run keep this one's mounts from ending
full: setup
	@$(MAKE) --no-print-directory -k full-nemesis full-rest full-exercise

# Without the race detector, under which `make test` runs the same tests: it makes these sizes many times slower. GOFLAGS=-race brings it.
FULL = BUCKETDB_FULL=1 BUCKETDB_REQUIRE_ALL=1 $(GO) test -timeout 6h
full-nemesis:
	@$(FULL) -run '^TestLinearizable$$' ./integration
full-rest:
	@$(FULL) -skip '^TestLinearizable$$|^TestExercise' ./...
full-exercise:
	@$(FULL) -run '^TestExercise' ./integration

## check: formatting, vet, staticcheck, layering
check: go
	@unformatted=$$(gofmt -l $$(git ls-files -co --exclude-standard '*.go' 2>/dev/null || find . -name '*.go')); \
	  if [ -n "$$unformatted" ]; then echo "run gofmt -w on:" $$unformatted; exit 1; fi
	@$(GO) vet ./...
	@$(GO) tool staticcheck ./...
	@$(GO) test -count=1 ./integration/layers

## bench: a table of ratios against the bare disk, gin, net/http and go-fuse's loopback, and MinIO and SeaweedFS where they are installed
bench: build setup
	@$(GO) run ./integration/bench

## docker: an image FROM scratch around the static binary
docker: build
	@docker build -t bucketdb .

## release: dist/ with tarballs for linux/amd64 and arm64, what is in them (SBOM), and SHA256SUMS; the same bytes for everybody
release:
	@scripts/release.sh

clean:
	@rm -rf bin dist
