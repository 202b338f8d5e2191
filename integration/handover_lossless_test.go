package integration

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/internal/testkit/testrand"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// holdUnflushed leaves one file of each kind open with unflushed changes. finish closes them, and checks what is
// stored.
func holdUnflushed(t *testing.T, m keptMount, stored func(name string) string) (finish func()) {
	sh(t, m.Dir, "echo -n 'the old text' | tee table replaced mapped >log; sync .")
	large := string(testrand.Bytes(1, 9<<20))
	table, replaced := openUntilEnd(t, m.Dir+"/table", os.O_RDWR), openUntilEnd(t, m.Dir+"/replaced", os.O_RDWR|os.O_TRUNC)
	log, mapped := openUntilEnd(t, m.Dir+"/log", os.O_RDWR|os.O_APPEND), openUntilEnd(t, m.Dir+"/mapped", os.O_RDWR)
	mapping, err := unix.Mmap(int(mapped.Fd()), 0, 12, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	check(t, errors.Join(err, errorOf(table.WriteAt([]byte("new"), 4)), table.Truncate(9), table.Chmod(0o600)))
	writeText(t, replaced, large)
	writeText(t, log, ", and more")
	copy(mapping, "THE")
	return func() {
		t.Helper()
		if got := stored("replaced"); got != "the old text" {
			t.Errorf("other clients see %.20q of a file that is being replaced", got)
		}
		writeText(t, replaced, "end")
		writeText(t, log, "!")
		check(t, unix.Munmap(mapping))
		for f, want := range map[*os.File]string{table: "the new t", replaced: large + "end", log: "the old text, and more!", mapped: "THE old text"} {
			wantText(t, f, want)
			check(t, errors.Join(f.Sync(), f.Close()))
			if got := stored(strings.TrimPrefix(f.Name(), m.Dir+"/")); got != want {
				t.Errorf("%s is stored as %.40q", f.Name(), got)
			}
		}
		if got := sh(t, m.Dir, "stat -c %a table"); got != "600\n" {
			t.Errorf("the mode is %s", got)
		}
	}
}

func TestCrashKeepsUnflushedData(t *testing.T) {
	n := startNode(t)
	for _, flag := range []string{"--sync-create", "--writeback"} {
		bucket := ownBucket(t, n)
		m := keep(t, mount(t, n, bucket, flag, "--overwrite-delay=30m"))
		finish := holdUnflushed(t, m, func(name string) string { return storedText(m, n.URL(), bucket+"/"+name) })
		m.upgrade()
		m.crash()
		m.crash()
		m.upgrade()
		finish()
	}
}

// storedText reads an object without a child of the test, which would flush the test's open files.
func storedText(m keptMount, endpoint, object string) string {
	m.t.Helper()
	c, err := api.NewClient([]string{endpoint}, api.ClientOptions{})
	check(m.t, err)
	defer c.Close()
	bucket, key, _ := strings.Cut(object, "/")
	file, err := c.Resolve(m.t.Context(), bucket, key)
	check(m.t, err)
	text := make([]byte, file.Size)
	check(m.t, errorOf(c.ReadRange(m.t.Context(), file.ID, 0, text, 0)))
	return string(text)
}

func TestKeeperOfThePreviousReleaseHoldsUnflushedData(t *testing.T) {
	previous, n := releasedBinary(t, released.Latest), startNode(t)
	bucket := ownBucket(t, n)
	m := keep(t, mountWithBinary(t, previous, []string{n.URL()}, bucket, "--writeback", "--overwrite-delay=30m"))
	for range 2 {
		m.upgrade()
		finish := holdUnflushed(t, m, func(name string) string { return storedText(m, n.URL(), bucket+"/"+name) })
		m.crash()
		m.upgrade()
		finish()
		check(t, errorOf(m.run("%q mount --upgrade %q", previous, m.Dir)))
		m.crash()
	}
}

func TestUpgradeToAnotherModeFlushes(t *testing.T) {
	n := startNode(t)
	bucket := ownBucket(t, n)
	m := keep(t, mount(t, n, bucket, "--overwrite-delay=30m"))
	check(t, os.WriteFile(m.Dir+"/f", []byte("old"), 0o644))
	writeText(t, openUntilEnd(t, m.Dir+"/f", os.O_RDWR), "new")
	for _, c := range [][2]string{{"--memory=256M", "old"}, {"--writeback", "new"}} {
		if check(t, m.tryUpgrade(c[0])); storedText(m, n.URL(), bucket+"/f") != c[1] {
			t.Errorf("after an upgrade with %s, the cluster lacks %q", c[0], c[1])
		}
	}
}

func TestCrashedWorkersLogIsAppliedOnce(t *testing.T) {
	m, i := mountIntercepted(t, "--writeback")
	name, deliver := queueCopy(t, m, i)
	check(t, m.Pause())
	if status := deliver(); status != 200 {
		t.Fatalf("the log has the status %d", status)
	}
	m.crash()
	if got := sh(t, m.Dir, "sync .; wc -c <$1", name); got != "10000\n" {
		t.Errorf("the file has %s bytes", got)
	}
}

// So many calls wait that their requests leave the slots into which they were read.
func TestManyWaitingCallsOutliveACrash(t *testing.T) {
	const calls = 100
	n := startNode(t)
	m := keep(t, mount(t, n, ownBucket(t, n)))
	sh(t, m.Dir, "mkdir $(seq $1); ls -l", fmt.Sprint(calls))
	var dirs []*os.File
	for i := range calls {
		dirs = append(dirs, openUntilEnd(t, fmt.Sprint(m.Dir, "/", i+1), 0))
	}
	check(t, n.Pause())
	var waiting sync.WaitGroup
	for _, dir := range dirs {
		waiting.Go(func() {
			if err := unix.Mkdirat(int(dir.Fd()), "new", 0o755); err != nil {
				t.Error(err)
			}
		})
	}
	slots := sharedFile(t, m.Worker(), "slots")
	defer slots.Close()
	var st unix.Stat_t
	soon(t, "the calls", func() bool { return unix.Fstat(int(slots.Fd()), &st) == nil && st.Size > calls<<20 })
	if st.Blocks*512 > calls<<19 || st.Mode&0o077 != 0 {
		t.Errorf("the requests take %d MiB, in a file with the mode %o", st.Blocks*512>>20, st.Mode)
	}
	m.crash()
	check(t, n.Resume())
	waiting.Wait()
}

// After ESTALE the kernel walks a path once more, and a second ESTALE would reach the program.
func TestCrashBetweenTheWalksOfAnOpen(t *testing.T) {
	need.Root(t)
	n := startNode(t)
	m, gate := keep(t, mount(t, n, ownBucket(t, n))), mount(t, n, ownBucket(t, n), "--cache-ttl=1h")
	// The mount cannot check so many names, and has each open walk again. Only that walk asks the gate.
	sh(t, m.Dir, `echo text >f; for i in {1..12}; do ln f $i; done; mkdir "$1"/d`, gate.Dir)
	var st unix.Stat_t
	check(t, unix.Stat(gate.Dir+"/d/..", &st))
	path, waiting := gate.Dir+"/d/.."+strings.Repeat("/..", strings.Count(gate.Dir, "/"))+m.Dir+"/f", waitingRequests(t, st.Dev)
	for _, replace := range []func(){m.crash, func() { m.crash(); m.crash() }, func() { m.crash(); m.upgrade(); m.crash() }} {
		check(t, errors.Join(unix.Stat(gate.Dir+"/d/..", &st), gate.Pause()))
		run, stop, opened := console(t), t.TempDir()+"/stop", make(chan error, 1)
		go func() {
			opened <- errorOf(run(`until [ -e %s ]; do stat %s/* >/dev/null && cat %s >/dev/null || exit; done`, stop, m.Dir, path))
		}()
		soon(t, "the second walk", func() bool { return waiting() > 0 })
		replace()
		check(t, errors.Join(os.WriteFile(stop, nil, 0o644), gate.Resume(), <-opened))
	}
}

// waitingRequests returns a function that counts the unanswered requests of a FUSE device.
func waitingRequests(t *testing.T, device uint64) func() int {
	control := t.TempDir()
	check(t, unix.Mount("none", control, "fusectl", 0, ""))
	t.Cleanup(func() { check(t, unix.Unmount(control, unix.MNT_DETACH)) })
	return func() (count int) {
		text, err := os.ReadFile(fmt.Sprintf("%s/%d/waiting", control, unix.Minor(device)))
		check(t, errors.Join(err, errorOf(fmt.Sscan(string(text), &count))))
		return count
	}
}
