package main

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"
)

// cacheExpiry exceeds the time for which a mount and the kernel cache names and attributes by
// default. A walk of a large tree outlasts that time; a small tree must not look better.
const cacheExpiry = 1100 * time.Millisecond

// Scripts of the quick form; see script for their arguments. The output of the first three does
// not depend on the filesystem, so it can be compared with their output on the source tree.
const (
	listTree    = `find "$1/tree" -type f -printf '%P %s\n' | LC_ALL=C sort`
	syncTree    = `rsync -a --itemize-changes "$2/" "$1/tree/"`
	archiveTree = `tar -c --sort=name --mtime=@0 --owner=0 --group=0 --numeric-owner -C "$1" tree`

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

// measureMounts runs the mount lines with direct connections to the nodes.
func (c *comparison) measureMounts(column string, builds []*target, withLoopback bool) error {
	if len(c.mountLines) == 0 {
		return nil
	}
	for _, t := range builds {
		t.mounted = &mounted{bucket: "direct", endpoints: t.nodes.Endpoints(0)}
	}
	if withLoopback { // between the builds, so that reversing the order treats them alike
		builds = []*target{builds[current], {role: loopback, mounted: &mounted{}}, builds[baseline]}
	}
	return c.mountAndMeasure(column, c.mountLines, builds)
}

func (c *comparison) mountAndMeasure(column string, lines []line, targets []*target) (err error) {
	for _, t := range targets {
		if t.role == loopback {
			t.place, err = c.loopback("loopback")
		} else {
			t.place, err = c.mountNewBucket("", t.nodes, t.bucket, t.endpoints)
		}
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, t.unmount()) }()
	}
	return c.measureLines(column, lines, targets)
}

// allMountLines are in an order in which each line finds most of what it needs.
func (c *comparison) allMountLines() []line {
	timed := func(name string) row { return row{"mount: " + name, milliseconds} }
	rate := func(name string) row { return row{"mount: " + name, perSecond} }
	coldTree, coldLarge := steps(c.needTree, c.makeCold), steps(c.needLarge, c.makeCold)
	lines := []line{
		{row: timed("tar x"), samples: 1, optional: true, prepare: steps(c.untimed(makeArchive), c.needNoTree), measure: c.createTree(extractTree)},
		{row: timed("git checkout"), samples: 1, optional: true, prepare: steps(c.untimed(makeRepo), c.needNoTree), measure: c.createTree(checkoutTree)},
		{row: timed("first rsync -a"), samples: 1, prepare: c.needNoTree, measure: c.createTree(firstSync)},
		{row: timed("cp -a"), samples: 1, prepare: c.needNoTree, measure: c.createTree(copyTree)},
		{row: timed("find, cold"), samples: 2, prepare: coldTree, measure: c.readTree(listTree)},
		{row: timed("tar, cold"), samples: 1, prepare: coldTree, measure: c.readTree(archiveTree)},
		{row: timed("tar, warm"), samples: 1, prepare: c.needWarmTree, measure: c.readTree(archiveTree)},
		{row: timed("find, warm"), samples: 2, prepare: c.needWarmTree, measure: c.readTree(listTree)},
		{row: timed("no-op rsync, warm"), samples: 1, prepare: c.needWarmTree, measure: c.readTree(syncTree)},
		{row: timed("rm -rf"), samples: 1, prepare: steps(c.needTree, c.expireCaches), measure: c.deleteTree},
		{row: row{"mount: sequential write + fsync", mibPerSecond}, samples: 1, prepare: c.untimed(`rm -f "$1/big"`), measure: c.writeFile},
		{row: row{"mount: sequential read, cold", mibPerSecond}, samples: 1, prepare: coldLarge, measure: c.readFile},
		{row: rate("random 4 KiB reads, cold, 1 thread"), samples: 2, prepare: coldLarge, measure: c.pages(smallSize, 1, c.verifyPage)},
		{row: rate("random 4 KiB reads, cold, 16 threads"), samples: 2, prepare: coldLarge, measure: c.pages(smallSize, readers, c.verifyPage)},
		{row: rate("random 128 KiB reads, cold"), samples: 2, prepare: coldLarge, measure: c.pages(128<<10, 1, c.verifyPage)},
		c.rereading(row{"mount: sequential read from --cache-dir", mibPerSecond}, c.readFile),
		c.rereading(rate("random 128 KiB reads from --cache-dir"), c.pages(128<<10, 1, c.verifyPage)),
		c.rereading(rate("random 4 KiB reads from --cache-dir"), c.pages(smallSize, 1, c.verifyPage)),
		// This changes the large file, so it follows the lines that verify its content.
		{row: rate("4 KiB write + fsync"), samples: 2, prepare: c.needLarge, measure: c.pages(smallSize, 1, writePage)},
		{row: rate("SQLite transactions"), samples: 1, prepare: c.untimed(`rm -f "$1/db"; sqlite3 "$1/db" 'create table t(v)'`), measure: c.sqlite},
		{row: rate("two mounts write in one directory"), samples: 2, cluster: true, prepare: c.untimed(`mkdir -p "$1/shared"`), measure: c.twoMounts},
		{row: rate("S3 PUT into a listed directory"), samples: 2, cluster: true, prepare: steps(c.untimed(`mkdir -p "$1/listed"`), steps(c.needAPI(s3API), c.shareWithS3)), measure: c.putWhileListing},
	}
	for name, program := range map[string]string{"first rsync -a": "rsync", "no-op rsync, warm": "rsync", "SQLite transactions": "sqlite3"} {
		if _, err := exec.LookPath(program); err != nil {
			c.notes = append(c.notes, fmt.Sprintf("%q is left out: install %s.", name, program))
			lines = slices.DeleteFunc(lines, func(l line) bool { return l.name == "mount: "+name })
		}
	}
	return lines
}

// rereading returns a line that reads the large file from a cache directory, none of which is in memory.
func (c *comparison) rereading(r row, measure func(*target) (float64, error)) line {
	fillCache := func(t *target) error {
		t.cached = true
		defer func() { t.cached = false }()
		return steps(steps(c.makeCold, c.untimed(`cmp "$3" "$1/big" >&2`)), c.makeCold)(t)
	}
	return line{row: r, samples: 2, optional: true, prepare: steps(c.needLarge, fillCache), measure: measure}
}

func steps(first, second func(*target) error) func(*target) error {
	return func(t *target) error {
		if err := first(t); err != nil {
			return err
		}
		return second(t)
	}
}

func (c *comparison) untimed(script string) func(*target) error {
	return func(t *target) error {
		_, _, err := c.script(script, t.dir, c.in)
		return err
	}
}

// timeScript runs a script, then its check, and returns the milliseconds of the script alone.
func (c *comparison) timeScript(t *target, script string, check func(*target) error) (float64, error) {
	_, took, err := c.script(script, t.dir, c.in)
	if err != nil {
		return 0, err
	}
	return 1e3 * took.Seconds(), check(t)
}

func (c *comparison) needTree(t *target) (err error) {
	if !t.hasTree {
		_, err = c.createTree(copyTree)(t)
	}
	return err
}

func (c *comparison) needNoTree(t *target) (err error) {
	if t.hasTree {
		_, err = c.deleteTree(t)
	}
	return err
}

func (c *comparison) needLarge(t *target) (err error) {
	if !t.hasLarge {
		_, err = c.writeFile(t)
	}
	return err
}

func (c *comparison) needWarmTree(t *target) error {
	if err := c.needTree(t); err != nil {
		return err
	}
	if !t.treeCached {
		if _, err := c.readTree(archiveTree)(t); err != nil {
			return err
		}
	}
	return c.expireCaches(t)
}

func (c *comparison) expireCaches(t *target) error {
	return c.sleep(time.Until(t.lastUsed.Add(cacheExpiry)))
}

func (c *comparison) makeCold(t *target) error {
	t.treeCached = false
	if err := c.syncDisk(); err != nil { // dirty pages cannot be evicted
		return err
	}
	return t.evict()
}

// createTree times a script that creates the tree, and verifies the files' names and sizes.
func (c *comparison) createTree(script string) func(*target) (float64, error) {
	return func(t *target) (float64, error) {
		t.hasTree = true
		return c.timeScript(t, script, func(t *target) error {
			_, err := c.readTree(listTree)(t)
			return err
		})
	}
}

// readTree times a script and verifies that it prints the same as on the source tree.
func (c *comparison) readTree(script string) func(*target) (float64, error) {
	return func(t *target) (float64, error) {
		got, took, err := c.script(script, t.dir, c.in)
		if err != nil {
			return 0, err
		}
		t.lastUsed, t.treeCached = time.Now(), t.treeCached || script == archiveTree
		want, _, err := c.script(script, c.in.dir, c.in)
		// On SeaweedFS the output differs, so only names and sizes are verified there.
		if err == nil && !bytes.Equal(got, want) && (t.role != peerSeaweedFS || script == listTree) {
			err = fmt.Errorf("%s: the output (%d bytes) differs from that on the source tree (%d bytes)", script, len(got), len(want))
		}
		return 1e3 * took.Seconds(), err
	}
}

func (c *comparison) deleteTree(t *target) (float64, error) {
	t.hasTree, t.treeCached = false, false
	return c.timeScript(t, removeTree, c.untimed(`[ ! -e "$1/tree" ]`))
}

func (c *comparison) writeFile(t *target) (float64, error) {
	t.hasLarge = true
	ms, err := c.timeScript(t, writeLarge, c.untimed(fmt.Sprintf(`[ "$(stat -c %%s "$1/big")" = %d ]`, c.fileMiB<<20)))
	return 1e3 * float64(c.fileMiB) / ms, err
}

func (c *comparison) readFile(t *target) (float64, error) {
	ms, err := c.timeScript(t, readLarge, c.untimed(`cmp "$3" "$1/big" >&2`))
	return 1e3 * float64(c.fileMiB) / ms, err
}

func (c *comparison) pages(size int64, threads int, do pageOp) func(*target) (float64, error) {
	return func(t *target) (float64, error) {
		return c.pageRate(t.place, int64(c.fileMiB)<<20/size, size, threads, c.window, do)
	}
}

func (c *comparison) verifyPage(f *os.File, buf []byte, at int64) error {
	err := readPage(f, buf, at)
	if err == nil && !bytes.Equal(buf, c.in.content[at:at+int64(len(buf))]) {
		err = fmt.Errorf("wrong content at offset %d", at)
	}
	return err
}

// sqlite inserts rows, each in its own transaction, with SQLite's default journal and syncs.
func (c *comparison) sqlite(t *target) (float64, error) {
	insert := fmt.Sprintf(`printf 'insert into t values(randomblob(100));%%.0s\n' {1..%d} | sqlite3 -bail "$1/db"`, c.transactions)
	ms, err := c.timeScript(t, insert, c.untimed(fmt.Sprintf(`[ "$(sqlite3 "$1/db" 'select count(*) from t')" = %d ]`, c.transactions)))
	return 1e3 * float64(c.transactions) / ms, err
}

// twoMounts counts the files per second that two mounts create and delete in one directory.
func (c *comparison) twoMounts(t *target) (float64, error) {
	second, err := c.mountBucket("", t.nodes, t.bucket, t.endpoints)
	if err != nil {
		return 0, err
	}
	dirs := []string{t.dir, second.dir}
	rate, err := c.load(len(dirs), c.window, func(w, i int) error {
		path := filepath.Join(dirs[w], "shared", fmt.Sprint(w, "-", i))
		return errors.Join(os.WriteFile(path, c.in.content[:smallSize], 0o644), os.Remove(path))
	})
	return rate, errors.Join(err, second.unmount())
}

// putWhileListing counts one client's S3 PUTs per second into a directory that the mount keeps listing.
func (c *comparison) putWhileListing(t *target) (float64, error) {
	const names = 64
	s3, start := t.apis[s3API], time.Now()
	var puts atomic.Int64
	_, err := c.load(2, c.window, func(w, i int) (err error) {
		if w == 0 {
			_, err = os.ReadDir(filepath.Join(t.dir, "listed"))
			return err
		}
		puts.Add(1)
		_, err = s3.send(http.MethodPut, fmt.Sprintf("%s%s/listed/%d", s3.bases[0], t.bucket, i%names), smallSize)
		return err
	})
	return float64(puts.Load()) / time.Since(start).Seconds(), err
}
