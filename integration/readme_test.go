package integration

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/need"
)

// TestReadme runs the blocks of README.md that are marked "sh example", in
// order, against a node, in a copy of what they use.
func TestReadme(t *testing.T) {
	need.FUSE(t)
	need.Command(t, "curl")
	root, err := harness.Root()
	check(t, err)
	raw, err := os.ReadFile(filepath.Join(root, "README.md"))
	check(t, err)
	n := startNode(t)
	dir := t.TempDir()
	sh(t, dir, `cp -r "$1/README.md" "$1/storage" . && mkdir bin && cp "$2" bin/bucketdb`, root, bin(t))
	t.Cleanup(func() { _ = syscall.Unmount(dir+"/mnt", syscall.MNT_DETACH) }) // where the test failed
	t.Setenv("BUCKETDB_ENDPOINT", n.URL())
	t.Setenv("XDG_CACHE_HOME", dir)

	blocks := fenced(string(raw), "sh example")
	if len(blocks) < 3 {
		t.Fatalf("README.md has %d example blocks", len(blocks))
	}
	for _, block := range blocks {
		block = strings.ReplaceAll(block, "http://127.0.0.1:9080", n.URL())
		block = strings.ReplaceAll(block, "curl -sS", "curl -sS --fail-with-body")
		block = strings.ReplaceAll(block, "/tmp/", dir+"/")
		sh(t, dir, block)
	}
	wantWords(t, string(raw), "make run", "make test")
}

// fencedAnywhere lists the blocks of all pages that carry an info string; there must be one.
func fencedAnywhere(t *testing.T, info string) (blocks []string) {
	t.Helper()
	root, err := harness.Root()
	check(t, err)
	for _, page := range pages(t) {
		raw, err := os.ReadFile(filepath.Join(root, page))
		check(t, err)
		blocks = append(blocks, fenced(string(raw), info)...)
	}
	if len(blocks) == 0 {
		t.Fatalf("no page has a block %q", info)
	}
	return blocks
}

// TestMachinesOfTheDocs runs what the pages say of several machines, in a network of its own that has their addresses: the
// second machine's command on five. The README's single node stands for the other store that is imported from.
func TestMachinesOfTheDocs(t *testing.T) {
	need.Long(t)
	need.Root(t)
	need.FUSE(t)
	need.Command(t, "curl", "unshare", "ip", "mount.fuse3")
	starts := slices.Compact(fencedAnywhere(t, "sh machines"))
	if len(starts) != 1 {
		t.Fatalf("the pages start a cluster in different ways: %q", starts)
	}
	first, second, _ := strings.Cut(strings.TrimSpace(starts[0]), "\n")
	single := strings.TrimSpace(strings.TrimPrefix(fencedAnywhere(t, "sh node")[0], "make build"))
	theirs := strings.NewReplacer("ACCESS-KEY:SECRET-KEY", "$BUCKETDB_ROOT_USER:$BUCKETDB_ROOT_PASSWORD", "=KEY ", "=$BUCKETDB_ROOT_USER ", "=SECRET ", "=$BUCKETDB_ROOT_PASSWORD ",
		"//minio:", "//127.0.0.1:", "curl ", "curl -sS --fail-with-body ")
	dir := dataDir(t)
	check(t, os.WriteFile(dir+"/fstab", []byte(fencedAnywhere(t, "fstab")[0]), 0o600))
	check(t, os.WriteFile(dir+"/page.sh", []byte(`unset "${!AWS_@}" "${!BUCKETDB_@}"
export HOME=$PWD PATH="$1:$PATH" BUCKETDB_PARTITIONS=2 BUCKETDB_ROOT_USER=root BUCKETDB_ROOT_PASSWORD=a-long-enough-password
export BUCKETDB_ACCESS_KEY=$BUCKETDB_ROOT_USER BUCKETDB_SECRET_KEY=$BUCKETDB_ROOT_PASSWORD
ln -s "$1" bin; mount --bind "$1" /usr/local/sbin; mount -t tmpfs tmpfs /mnt; ip link set lo up
trap '[ $? = 0 ] || tail n*/log' EXIT
await() { until "$@" >/dev/null 2>&1; do [ $SECONDS -lt 300 ] || { "$@"; return; }; sleep 0.1; done; }
BUCKETDB_S3=127.0.0.1:9000 $2 &
await bucketdb mb photos
bucketdb cp fstab bd://photos/one
for i in 1 2 3 4 5 6; do
	mkdir n$i; ip addr add 10.0.0.$i/32 dev lo
	start=$3
	[ $i = 1 ] || { cp n1/metadata/cluster.secret n$i/token; start=${4//10.0.0.2/10.0.0.$i}; start=${start/n2/n$i}; }
	(cd n$i; exec $start >log 2>&1) &
	await curl -f http://10.0.0.$i:9080/readyz
done
export BUCKETDB_ENDPOINT=http://10.0.0.1:9080
await bucketdb mb --scheme rs:4+2 docs # all six take data
`+theirs.Replace(strings.Join(fencedAnywhere(t, "sh on machines"), ""))+`
bucketdb cp bd://photos/one bd://docs/one
mkdir /mnt/docs; mount --fstab fstab /mnt/docs; cmp fstab /mnt/docs/one; umount /mnt/docs
`), 0o600))
	sh(t, dir, `unshare --net --mount --pid --fork --kill-child --mount-proc bash -euo pipefail page.sh "$@" 2>&1`, filepath.Dir(bin(t)), single, first, second)
}

// TestLibraryOfTheReadme runs its lines of Go.
func TestLibraryOfTheReadme(t *testing.T) {
	need.Long(t)
	root, err := harness.Root()
	check(t, err)
	dir := t.TempDir()
	check(t, os.WriteFile(dir+"/main.go", []byte(`package main
import ("fmt"; "log"; "github.com/skshohagmiah/bucketdb")
func main() {
data := []byte("film")
`+fencedAnywhere(t, "go")[0]+`fmt.Println(string(data), err)
}`), 0o600))
	wantWords(t, sh(t, root, `go build -ldflags="-s -w" -o "$1/main" "$1/main.go" && cd "$1" && ./main`, dir), "film <nil>")
}

// fenced lists the fenced blocks of a Markdown text that carry the given info string.
func fenced(text, info string) (blocks []string) {
	for _, f := range fences(text) {
		if f.info == info {
			blocks = append(blocks, f.text)
		}
	}
	return blocks
}
