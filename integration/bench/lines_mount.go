package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
)

// cacheExpiry exceeds the time for which a mount and the kernel cache names and attributes by
// default. A walk of a large tree outlasts that time; a small tree must not look better.
const cacheExpiry = 1100 * time.Millisecond

// Scripts of the lines; see script for their arguments. The output of the first three does
// not depend on the filesystem, so it can be compared with their output on the source tree.
const (
	listTree    = `find "$1/tree" -type f -printf '%P %s\n' | LC_ALL=C sort`
	syncTree    = `rsync -a --itemize-changes "$2/" "$1/tree/"`
	archiveTree = `tar -c --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -C "$1" tree`

	copyTree   = `cp -a "$2" "$1/tree"`
	removeTree = `rm -rf "$1/tree"`
	writeLarge = `dd if="$3" of="$1/big" bs=1M conv=fsync status=none`
	readLarge  = `dd if="$1/big" of=/dev/null bs=1M status=none`

	firstSync    = `rsync -a "$2/" "$1/tree/"`
	makeArchive  = `[ -e "$2.tar" ] || tar -cf "$2.tar" -C "$2/.." tree`
	extractTree  = `tar -xf "$2.tar" -C "$1"`
	isolatedGit  = `export GIT_CONFIG_GLOBAL=/dev/null GIT_DIR="$2.git"; `
	makeRepo     = isolatedGit + `[ -e "$GIT_DIR" ] || { cd "$2"; git init -q; git --work-tree=. add -f .; git -c user.name=bench -c user.email=bench@localhost -c gc.auto=0 --work-tree=. commit -qm tree; }`
	checkoutTree = isolatedGit + `rm -f "$GIT_DIR/index"; mkdir "$1/tree"; git --work-tree="$1/tree" checkout -qf HEAD`
)

// mounted is a target's mount and what earlier lines have left in it. Each line creates what it
// needs and does not find, so that any selection of lines works.
type mounted struct {
	*place
	bucket    string
	endpoints []string

	hasTree, hasLarge bool
	treeCached        bool // the mount process has read all of the tree
	lastUsed          time.Time
}

// needMount mounts the target, or mounts it again if it has the other mode.
func needMount(writeback bool) func(*target) error {
	return func(t *target) error {
		if t.place == nil {
			p, err := t.mount()
			if err != nil {
				return err
			}
			t.place = p
		}
		if t.writeback == writeback || !isBuild(t) {
			return nil
		}
		t.writeback, t.treeCached = writeback, false
		return t.remount()
	}
}

func (t *target) closeMount() error {
	p := t.place
	if t.mounted = (mounted{}); p == nil || p.unmount == nil {
		return nil
	}
	return p.unmount()
}

// onMount completes lines that run in a mount of one mode.
func onMount(writeback bool, lines ...line) []line {
	for i := range lines {
		l := &lines[i]
		if l.prepare = steps(needMount(writeback), l.prepare); l.on == nil {
			l.on = hasMount
		}
		if writeback {
			l.name, l.optional = strings.Replace(l.name, ":", " --writeback:", 1), true
		}
	}
	return lines
}

func (b *bench) mountLines() []line {
	timed := func(name string) row { return row{"mount: " + name, milliseconds} }
	rate := func(name string) row { return row{"mount: " + name, perSecond} }
	coldTree, coldLarge := steps(b.needTree, b.makeCold), steps(b.needLarge, b.makeCold)
	creating := []line{
		{row: timed("npm ci"), samples: 1, optional: true, programs: []string{"npm"}, prepare: b.needProject, measure: b.installPackages},
		{row: timed("tar x"), samples: 1, optional: true, prepare: steps(b.untimed(makeArchive), b.needNoTree), measure: b.createTree(extractTree)},
		{row: timed("git checkout"), samples: 1, optional: true, programs: []string{"git"}, prepare: steps(b.untimed(makeRepo), b.needNoTree), measure: b.createTree(checkoutTree)},
		{row: timed("first rsync -a"), samples: 1, programs: []string{"rsync"}, prepare: b.needNoTree, measure: b.createTree(firstSync)},
		{row: timed("cp -a"), samples: 1, prepare: b.needNoTree, measure: b.createTree(copyTree)},
	}
	removing := []line{{row: timed("rm -rf"), samples: 1, prepare: steps(b.needTree, b.expireCaches), measure: b.deleteTree}}
	reading := []line{
		{row: timed("find, cold"), samples: 2, prepare: coldTree, measure: b.readTree(listTree)},
		{row: timed("tar, cold"), samples: 1, prepare: coldTree, measure: b.readTree(archiveTree)},
		{row: timed("tar, warm"), samples: 1, prepare: b.needWarmTree, measure: b.readTree(archiveTree)},
		{row: timed("find, warm"), samples: 2, prepare: b.needWarmTree, measure: b.readTree(listTree)},
		{row: timed("no-op rsync, warm"), samples: 1, programs: []string{"rsync"}, prepare: b.needWarmTree, measure: b.readTree(syncTree)},
	}
	others := []line{
		{row: row{"mount: sequential write + fsync", mibPerSecond}, samples: 1, prepare: b.untimed(`rm -f "$1/big"`), measure: b.writeFile},
		{row: row{"mount: sequential read, cold", mibPerSecond}, samples: 1, prepare: coldLarge, measure: b.readFile},
		{row: rate("random 4 KiB reads, cold, 1 thread"), samples: 2, prepare: coldLarge, measure: b.pages(smallSize, 1, b.verifyPage)},
		{row: rate("random 4 KiB reads, cold, 16 threads"), samples: 2, prepare: coldLarge, measure: b.pages(smallSize, readers, b.verifyPage)},
		{row: rate("random 128 KiB reads, cold"), samples: 2, prepare: coldLarge, measure: b.pages(128<<10, 1, b.verifyPage)},
		b.rereading(row{"mount: sequential read from --cache-dir", mibPerSecond}, b.readFile),
		b.rereading(rate("random 128 KiB reads from --cache-dir"), b.pages(128<<10, 1, b.verifyPage)),
		b.rereading(rate("random 4 KiB reads from --cache-dir"), b.pages(smallSize, 1, b.verifyPage)),
		// This changes the large file, so it follows the lines that verify its content.
		{row: rate("4 KiB write + fsync"), samples: 2, prepare: b.needLarge, measure: b.pages(smallSize, 1, b.writePage)},
		{row: rate("SQLite transactions"), samples: 1, programs: []string{"sqlite3"}, prepare: b.untimed(`rm -f "$1/db"; sqlite3 "$1/db" 'create table t(v)'`), measure: b.sqlite},
		{row: rate("two mounts write in one directory"), samples: 2, on: isBuild, prepare: b.untimed(`mkdir -p "$1/shared"`), measure: b.twoMounts},
		{row: rate("S3 PUT into a listed directory"), samples: 2, on: isBuild, prepare: steps(b.untimed(`mkdir -p "$1/listed"`), b.needAPI(s3API), b.shareWithS3), measure: b.putWhileListing},
		{row: timed("a PUT shows, slowest of 100"), samples: 1, optional: true, on: isBuild, measure: b.visibility},
		b.amplificationLine(1024, b.overwrittenMiB),
		b.amplificationLine(8, cmp.Or(b.overwrite, max(1, b.overwrittenMiB/4))),
		b.amplificationLine(1, cmp.Or(b.overwrite, max(1, b.overwrittenMiB/8))),
	}
	return slices.Concat(onMount(false, slices.Concat(creating, reading, removing, others)...), onMount(true, slices.Concat(creating, removing)...))
}

// rereading returns a line that reads the large file from a cache directory, none of which is in memory.
func (b *bench) rereading(r row, measure func(*target) (float64, error)) line {
	fillCache := func(t *target) error {
		t.cached = true
		defer func() { t.cached = false }()
		return steps(b.makeCold, b.untimed(`cmp "$3" "$1/big" >&2`), b.makeCold)(t)
	}
	return line{row: r, samples: 2, optional: true, prepare: steps(b.needLarge, fillCache), measure: measure}
}

// steps runs those that are not nil, until one fails.
func steps(list ...func(*target) error) func(*target) error {
	return func(t *target) (err error) {
		for _, step := range list {
			if err == nil && step != nil {
				err = step(t)
			}
		}
		return err
	}
}

func (b *bench) untimed(script string) func(*target) error {
	return func(t *target) error {
		_, _, err := b.script(script, t.dir, b.in)
		return err
	}
}

// timeScript runs a script, then its check, and returns the milliseconds of the script alone.
func (b *bench) timeScript(t *target, script string, check func(*target) error) (float64, error) {
	_, took, err := b.script(script, t.dir, b.in)
	if err != nil {
		return 0, err
	}
	return 1e3 * took.Seconds(), check(t)
}

func (b *bench) needTree(t *target) (err error) {
	if !t.hasTree {
		_, err = b.createTree(copyTree)(t)
	}
	return err
}

func (b *bench) needNoTree(t *target) (err error) {
	if t.hasTree {
		_, err = b.deleteTree(t)
	}
	return err
}

func (b *bench) needLarge(t *target) (err error) {
	if !t.hasLarge {
		_, err = b.writeFile(t)
	}
	return err
}

func (b *bench) needWarmTree(t *target) error {
	if err := b.needTree(t); err != nil {
		return err
	}
	if !t.treeCached {
		if _, err := b.readTree(archiveTree)(t); err != nil {
			return err
		}
	}
	return b.expireCaches(t)
}

func (b *bench) expireCaches(t *target) error {
	return b.sleep(time.Until(t.lastUsed.Add(cacheExpiry)))
}

func (b *bench) makeCold(t *target) error {
	t.treeCached = false
	if err := b.syncDisk(); err != nil { // dirty pages cannot be evicted
		return err
	}
	return t.evict()
}

// createTree times a script that creates the tree, and verifies the files' names and sizes.
func (b *bench) createTree(script string) func(*target) (float64, error) {
	return func(t *target) (float64, error) {
		t.hasTree = true
		return b.timeScript(t, script, func(t *target) error {
			_, err := b.readTree(listTree)(t)
			return err
		})
	}
}

// readTree times a script and verifies that it prints the same as on the source tree.
func (b *bench) readTree(script string) func(*target) (float64, error) {
	return func(t *target) (float64, error) {
		got, took, err := b.script(script, t.dir, b.in)
		if err != nil {
			return 0, err
		}
		t.lastUsed, t.treeCached = time.Now(), t.treeCached || script == archiveTree
		want, _, err := b.script(script, b.in.dir, b.in)
		// On SeaweedFS the output differs, so only names and sizes are verified there.
		if err == nil && !bytes.Equal(got, want) && (t.role != peerSeaweedFS || script == listTree) {
			err = fmt.Errorf("%s: the output (%d bytes) differs from that on the source tree (%d bytes)", script, len(got), len(want))
		}
		return 1e3 * took.Seconds(), err
	}
}

func (b *bench) deleteTree(t *target) (float64, error) {
	t.hasTree, t.treeCached = false, false
	return b.timeScript(t, removeTree, b.untimed(`[ ! -e "$1/tree" ]`))
}

func (b *bench) writeFile(t *target) (float64, error) {
	t.hasLarge = true
	ms, err := b.timeScript(t, writeLarge, b.untimed(fmt.Sprintf(`[ "$(stat -c %%s "$1/big")" = %d ]`, b.fileMiB<<20)))
	return 1e3 * float64(b.fileMiB) / ms, err
}

func (b *bench) readFile(t *target) (float64, error) {
	ms, err := b.timeScript(t, readLarge, b.untimed(`cmp "$3" "$1/big" >&2`))
	return 1e3 * float64(b.fileMiB) / ms, err
}

func (b *bench) pages(size int64, threads int, do pageOp) func(*target) (float64, error) {
	return func(t *target) (float64, error) {
		return b.pageRate(t.place, int64(b.fileMiB)<<20/size, size, threads, b.window, do)
	}
}

func (b *bench) verifyPage(f *os.File, buf []byte, at int64) error {
	err := readPage(f, buf, at)
	if err == nil && !bytes.Equal(buf, b.in.content[at:at+int64(len(buf))]) {
		err = fmt.Errorf("wrong content at offset %d", at)
	}
	return err
}

// sqlite inserts rows, each in its own transaction, with SQLite's default journal and syncs.
func (b *bench) sqlite(t *target) (float64, error) {
	insert := fmt.Sprintf(`printf 'insert into t values(randomblob(100));%%.0s\n' {1..%d} | sqlite3 -bail "$1/db"`, b.transactions)
	ms, err := b.timeScript(t, insert, b.untimed(fmt.Sprintf(`[ "$(sqlite3 "$1/db" 'select count(*) from t')" = %d ]`, b.transactions)))
	return 1e3 * float64(b.transactions) / ms, err
}

// twoMounts counts the files per second that two mounts create and delete in one directory.
func (b *bench) twoMounts(t *target) (float64, error) {
	second, err := b.mountBucket(t.nodes, t.bucket, t.endpoints)
	if err != nil {
		return 0, err
	}
	dirs := []string{t.dir, second.dir}
	rate, err := b.load(len(dirs), b.window, func(w, i int) error {
		path := filepath.Join(dirs[w], "shared", fmt.Sprint(w, "-", i))
		return errors.Join(os.WriteFile(path, b.in.content[:smallSize], 0o644), os.Remove(path))
	})
	return rate, errors.Join(err, second.unmount())
}

// putWhileListing counts one client's S3 PUTs per second into a directory that the mount keeps listing.
func (b *bench) putWhileListing(t *target) (float64, error) {
	const names = 64
	s3, start := t.apis[s3API], time.Now()
	var puts atomic.Int64
	_, err := b.load(2, b.window, func(w, i int) (err error) {
		if w == 0 {
			_, err = os.ReadDir(filepath.Join(t.dir, "listed"))
			return err
		}
		puts.Add(1)
		_, err = s3.send(http.MethodPut, fmt.Sprintf("http://%s/%s/listed/%d", t.nodes.s3[0], t.bucket, i%names), smallSize)
		return err
	})
	return float64(puts.Load()) / time.Since(start).Seconds(), err
}

// visibility is the longest time until stat, which has just looked, shows what another client put.
func (b *bench) visibility(t *target) (float64, error) {
	client, err := t.nodes.Client(len(t.nodes.Nodes)-1, api.ClientOptions{})
	if err != nil {
		return 0, err
	}
	defer client.Close()
	var worst time.Duration
	for size := 1; size <= 100; size++ {
		if _, err := client.Put(b.ctx, t.bucket, "seen", bytes.NewReader(b.in.content[:size]), api.PutOptions{}); err != nil {
			return 0, err
		}
		for put, seen := time.Now(), false; !seen; worst = max(worst, time.Since(put)) {
			info, err := os.Stat(filepath.Join(t.dir, "seen"))
			if seen = err == nil && info.Size() == int64(size); worst > time.Minute {
				return 0, errors.New("a PUT has not shown for a minute")
			}
		}
	}
	return 1e3 * worst.Seconds(), nil
}
