package integration

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"os"
	"path"
	"regexp"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/integration/harness"
	"github.com/skshohagmiah/bucketdb/integration/internal/released"
	"github.com/skshohagmiah/bucketdb/internal/keeper"
	"github.com/skshohagmiah/bucketdb/server/api"
)

func errorOf[T any](_ T, err error) error { return err }

// getsSIGBUS reports whether an access to a mapping fails.
func getsSIGBUS(access func()) (faulted bool) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		cause := recover()
		if _, faulted = cause.(interface{ Addr() uintptr }); cause != nil && !faulted {
			panic(cause)
		}
	}()
	access()
	return false
}

func TestCrashWithDamagedDataFailsTheMount(t *testing.T) {
	n := startNode(t)
	bucket := ownBucket(t, n)
	m, other := keep(t, mount(t, n, bucket, "--overwrite-delay=30m", "--cache-ttl=1h")), mount(t, n, bucket)
	dir := m.Dir + "/d"
	sh(t, m.Dir, "mkdir d; cd d; echo -n old | tee lost clean mapped closed; ln -s clean link; ls -l; cat *")
	lost, clean, mapped := openUntilEnd(t, dir+"/lost", os.O_RDWR), openUntilEnd(t, dir+"/clean", os.O_RDWR), openUntilEnd(t, dir+"/mapped", os.O_RDWR)
	mapping, err := unix.Mmap(int(mapped.Fd()), 0, 3, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	check(t, errors.Join(err, lockByte(lost, unix.F_OFD_SETLK, unix.F_WRLCK, 0)))
	wantText(t, clean, "old")
	writeText(t, lost, "unsent")
	copy(mapping, "new")

	for _, crash := range []func(){func() { m.crashWithDamage("unsent") }, m.crashWithLoss} { // the failure outlasts the worker that has found it
		crash()
		for call, err := range map[string]error{
			"open":              errorOf(os.Open(lost.Name())),
			"write":             errorOf(clean.WriteString("more")),
			"a cached read":     errorOf(clean.ReadAt(make([]byte, 1), 0)),
			"a read at the end": errorOf(clean.ReadAt(make([]byte, 1), 3)),
			"lseek":             errorOf(lost.Seek(0, io.SeekEnd)),
			"a cached stat":     errorOf(os.Stat(dir + "/closed")),
			"a cached readlink": errorOf(os.Readlink(dir + "/link")),
			"a listing":         errorOf(os.ReadDir(m.Dir)),
			"statfs":            unix.Statfs(m.Dir, new(unix.Statfs_t)),
			"fsync":             lost.Sync(),
			"unlock":            lockByte(lost, unix.F_OFD_SETLK, unix.F_UNLCK, 0),
			"rename":            unix.Rename(lost.Name(), dir+"/closed"),
			"unlink":            unix.Unlink(dir + "/closed"),
		} {
			wantErrno(t, call, err, unix.EIO)
		}
		if !getsSIGBUS(func() { mapping[0]++ }) {
			t.Error("a mapping still has its page")
		}
		wantFailure(t, "an upgrade", m.tryUpgrade(""), "mount it again")
	}
	if log := m.Log(math.MaxInt); !strings.Contains(log, lost.Name()) || !strings.Contains(log, mapped.Name()) || strings.Contains(log, clean.Name()) {
		t.Error("the log does not name exactly the files that have lost data")
	}
	_, err = m.run(`"$1" umount %s`, m.Dir)
	wantFailure(t, "an unmount while it is in use", err, fmt.Sprint(os.Getpid()))
	check(t, lockByte(openUntilEnd(t, other.Dir+"/d/lost", os.O_RDWR), unix.F_OFD_SETLKW, unix.F_WRLCK, 0))

	check(t, unix.Munmap(mapping))
	for _, f := range []*os.File{lost, clean, mapped} {
		wantErrno(t, "close", f.Close(), unix.EIO)
	}
	m.unmountFailed()
	if got := sh(t, other.Dir, "cd d; cat lost clean mapped closed"); got != "oldoldoldold" {
		t.Errorf("the files have %q", got)
	}
}

func TestAccessTimesAreNoLoss(t *testing.T) {
	n := startNode(t)
	m := keep(t, mount(t, n, ownBucket(t, n), "--writeback", "--strict-atime"))
	sh(t, m.Dir, "mkdir d; for i in {1..9}; do echo $i >d/$i; done; sync .; cat d/*")
	m.crash()
	sh(t, m.Dir, "cat d/*; sync .")
}

func TestMountingAgainRefusesWhileProcessesUseAFailedMount(t *testing.T) {
	n := startNode(t)
	metrics, err := harness.FreeAddress()
	check(t, err)
	bucket, flags := ownBucket(t, n), []string{"--overwrite-delay=30m", "--metrics", metrics}
	m := keep(t, mount(t, n, bucket, flags...))
	check(t, os.WriteFile(m.Dir+"/f", []byte("old"), 0o644))
	for _, force := range []bool{true, false} {
		f := openUntilEnd(t, m.Dir+"/f", os.O_RDWR)
		writeText(t, f, "unsent")
		m.crashWithDamage("unsent")
		_, err := m.run(`"$1" mount --background --log-file %s/log --endpoint %s %s %s`, t.TempDir(), n.URL(), bucket, m.Dir)
		wantFailure(t, "another mount", err, fmt.Sprintf("still use it: %d ", os.Getpid()))
		if wantErrno(t, "a read after that", errorOf(os.ReadFile(f.Name())), unix.EIO); !force {
			f.Close()
		}
		next, err := harness.StartMount(t.Context(), n.Binary, n.URL(), bucket, m.Dir, append(flags, fmt.Sprint("--force=", force))...)
		check(t, err)
		t.Cleanup(func() { check(t, next.Detach()) })
		if got := sh(t, m.Dir, "cat f"); got != "old" {
			t.Errorf("the next mount has %q", got)
		}
		if force {
			wantErrno(t, "the earlier descriptor", f.Close(), unix.EIO)
		}
		wantFailure(t, "the failed mount's process", m.Wait(), "exit status 1")
		m.Mount = next
		m.upgrade()
	}
}

// Neither the close at a program's exit nor that of a shell has a result, so the program succeeds.
func TestNoRenameFollowsAnUnseenLoss(t *testing.T) {
	n := startNode(t)
	bucket := ownBucket(t, n)
	m := keep(t, mount(t, n, bucket, "--overwrite-delay=30m"))
	written, renamed := t.TempDir(), make(chan error)
	go func() {
		renamed <- errorOf(m.run(`cd %s; echo good | tee real tmp; sh -c '{ echo unsent; : 3>%[2]s/done; until [ -e %[2]s/go -o ! -d %[2]s ]; do :; done; } 1<>tmp && mv tmp real'`, m.Dir, written))
	}()
	soon(t, "the write", func() bool { return errorOf(os.Stat(written+"/done")) == nil })
	m.crashWithDamage("unsent")
	check(t, os.WriteFile(written+"/go", nil, 0o644))
	wantFailure(t, "the rename", <-renamed, ioError)
	m.unmountFailed()
	if got := cli(t, n, "cat", bucket+"/real") + cli(t, n, "cat", bucket+"/tmp"); got != "good\ngood\n" {
		t.Errorf("the files have %q", got)
	}
}

// crashWithLostPage leaves in a new slot what the kernel does if it cannot copy a mapped page: only the head of
// the request. It names the root.
func (m keptMount) crashWithLostPage() {
	m.t.Helper()
	check(m.t, m.Pause())
	slots := sharedFile(m.t, m.Worker(), "slots")
	defer slots.Close()
	const slotBytes, write = 1<<20 + 64<<10, 16
	end, err := slots.Seek(0, io.SeekEnd)
	check(m.t, errors.Join(err, slots.Truncate(end+slotBytes)))
	head := fuse.WriteIn{InHeader: fuse.InHeader{Opcode: write, Unique: 1 << 62, NodeId: 1}, WriteFlags: fuse.WRITE_CACHE}
	check(m.t, binary.Write(io.NewOffsetWriter(slots, end+512-int64(binary.Size(head))), binary.NativeEndian, head))
	m.crashWithLoss()
}

// The fence may stop a publication between two of its log entries.
func TestFailedMountFinishesAPublication(t *testing.T) {
	m, i := mountIntercepted(t)
	check(t, os.WriteFile(m.Dir+"/f", []byte("old"), 0o644))
	f, data, synced := openUntilEnd(t, m.Dir+"/f", os.O_RDWR), strings.Repeat("new!", 5<<20), make(chan error)
	writeText(t, f, data)
	i.intercept("POST", "/publish")
	go func() { synced <- f.Sync() }()
	<-i.kept
	m.crashWithLostPage()
	wantFailure(t, "the fsync in flight", <-synced, ioError)
	wantFailure(t, "close", f.Close(), ioError)
	if m.unmountFailed(); cli(t, i.node, "cat", "box/f") != data {
		t.Error("the file lacks the change")
	}
}

func TestFailedMountPublishesNothingOverLaterWrites(t *testing.T) {
	t.Run("mtime of the write", func(t *testing.T) { testPublicationAfterLaterWrites(t, nil) })
	t.Run("the same chosen mtime", func(t *testing.T) { testPublicationAfterLaterWrites(t, new(int64(1e18))) })
}

func testPublicationAfterLaterWrites(t *testing.T, mtime *int64) {
	m, i := mountIntercepted(t)
	check(t, os.WriteFile(m.Dir+"/f", []byte("old"), 0o644))
	f, synced := openUntilEnd(t, m.Dir+"/f", os.O_RDWR), make(chan error)
	writeText(t, f, strings.Repeat("new!", 5<<20))
	i.intercept("POST", "/publish")
	go func() {
		var err error
		if mtime != nil {
			err = os.Chtimes(f.Name(), time.Time{}, time.Unix(0, *mtime))
		}
		synced <- errors.Join(err, f.Sync())
	}()
	<-i.kept
	i.isDown.Store(true)
	m.crashWithLostPage()
	wantFailure(t, "the fsync in flight", <-synced, ioError)
	wantFailure(t, "close", f.Close(), ioError)

	file, err := i.admin.Resolve(t.Context(), "box", "f")
	check(t, err)
	_, _, err = i.admin.Write(t.Context(), file.ID, 0, strings.NewReader("recovered"), api.WriteOptions{})
	check(t, err)
	if mtime != nil {
		if !keeper.HasFailed(m.Dir) { // the next mount waits for this
			t.Fatal("the mount has not failed")
		}
		_, err = i.admin.SetAttr(t.Context(), file.ID, api.SetAttr{Mtime: mtime})
		check(t, err)
	}
	i.isDown.Store(false)
	m.unmountFailed()
	if got := cli(t, i.node, "cat", "box/f"); got != "recovered" {
		t.Errorf("the file has %.20q", got)
	}
	if !strings.Contains(m.Log(math.MaxInt), "another client has written the file") {
		t.Error("the log does not say that the publication was given up")
	}
}

// queueCopy has a file's create in a request that is kept back, and returns its name and the function that
// delivers that request.
func queueCopy(t *testing.T, m keptMount, i *interceptor) (name string, deliver func() int) {
	sh(t, m.Dir, "mkdir d; echo only >source; for i in $(seq 20); do echo >d/$i; done; sync .")
	i.selects.Store(new(func(r *http.Request) bool { return strings.HasSuffix(r.URL.Path, "/log") && r.ContentLength > 10_000 }))
	for try := 0; i.selects.Load() != nil; try++ { // until a copy is queued
		name = fmt.Sprint("d/copy", try)
		check(t, os.WriteFile(m.Dir+"/"+name, make([]byte, 10_000), 0o644))
		_, _ = m.run("for i in $(seq 20); do grep -q . %s/.stats; done", m.Dir)
	}
	return name, <-i.kept
}

func TestFailedMountSendsItsQueue(t *testing.T) {
	m, i := mountIntercepted(t, "--writeback")
	name, deliver := queueCopy(t, m, i)
	i.isDown.Store(true)
	m.crashWithLostPage()
	m.crashWithLoss()
	i.isDown.Store(false)
	if m.unmountFailed(); len(cli(t, i.node, "cat", "box/"+name)) != 10_000 {
		t.Error("the queued file is not stored")
	}
	cli(t, i.node, "rm", "box/"+name)
	if deliver(); strings.Contains(cli(t, i.node, "ls", "box/d/"), path.Base(name)) {
		t.Error("the crashed worker's log is applied after the unmount")
	}
}

func TestNameThatWasTakenInTheGapFailsTheMount(t *testing.T) {
	m, i := mountIntercepted(t, "--writeback")
	name, _ := queueCopy(t, m, i)
	i.isDown.Store(true)
	m.crash()
	cli(t, i.node, "cp", "bd://box/source", "bd://box/"+name) // after the grace period
	listed := make(chan error)
	go func() { listed <- errorOf(m.run("ls %s/d", m.Dir)) }()
	i.isDown.Store(false)
	wantFailure(t, "a call that has waited", <-listed, ioError)
	soon(t, "the failure", func() bool { return strings.Contains(m.Log(math.MaxInt), failureMessage) })
	for range 2 { // the failure outlasts the worker that has found it
		wantFailure(t, "a sync", errorOf(m.run("sync %s", m.Dir)), ioError)
		wantFailure(t, "the removal of the source", unix.Unlink(m.Dir+"/source"), ioError)
		wantFailure(t, "an upgrade", m.tryUpgrade(""), "mount it again")
		m.crashWithLoss()
	}
	if m.unmountFailed(); !strings.Contains(m.Log(math.MaxInt), m.Dir+"/"+name) || cli(t, i.node, "cat", "box/"+name) != "only\n" {
		t.Error("the log does not name the call, or the other client's file is gone")
	}
}

func TestLastWorkerFailsTheMountIfDataIsUnsent(t *testing.T) {
	m, i := mountIntercepted(t, "--writeback", "--max-restarts=1")
	name, _ := queueCopy(t, m, i)
	i.isDown.Store(true)
	m.crash()
	m.crashWithLoss()
	i.isDown.Store(false)
	wantErrno(t, "statfs", unix.Statfs(m.Dir, new(unix.Statfs_t)), unix.EIO)
	if m.unmountFailed(); len(cli(t, i.node, "cat", "box/"+name)) != 10_000 {
		t.Error("the queued file is not stored")
	}
}

func TestCSIContainerKeepsAFailedMountUntilItRestarts(t *testing.T) {
	t.Parallel()
	m := newCSIMachine(t)
	m.start(m.node.URL())
	check(t, m.create("pvc-1", 1<<30, nil))
	a, container := m.request("pvc-1", "a", "overwrite-delay=30m"), t.TempDir()
	check(t, errors.Join(m.publish(a), os.WriteFile(m.path("a/f"), []byte("old"), 0o644)))
	fail := func() {
		f, before := openUntilEnd(t, m.path("a/f"), os.O_RDWR), len(m.mounter.log())
		defer f.Close()
		worker, _ := m.processOf("a", true)
		writeText(t, f, "unsent")
		damageJournal(t, worker, "unsent")
		check(t, syscall.Kill(worker, syscall.SIGKILL))
		soon(t, "the failure", func() bool { return strings.Contains(m.mounter.log()[before:], failureMessage) })
	}
	// This is a container's mount with the propagation HostToContainer.
	check(t, errors.Join(unix.Mount(m.path("a"), container, "", unix.MS_BIND|unix.MS_REC, ""), unix.Mount("", container, "", unix.MS_SLAVE, "")))
	t.Cleanup(func() { _ = unix.Unmount(container, unix.MNT_DETACH) }) // unless the test has
	m.neverBare(func() {
		fail()
		wantFailure(t, "the volume's statistics", errorOf(m.bytes("pvc-1", "a")), "has failed")
		check(t, m.publish(a))
	}, "a")
	m.wantFile("a/f", []byte("old"))
	wantErrno(t, "a read in the running container", errorOf(os.ReadFile(container+"/f")), unix.EIO)
	check(t, unix.Unmount(container, unix.MNT_DETACH))
	soon(t, "the failed mount's exit", func() bool { return strings.Contains(m.mounter.log(), "the mount has exited") })

	fail()
	wantFailure(t, "unpublishing", m.unpublish("pvc-1", "a"), "the mount has failed")
	check(t, m.unpublish("pvc-1", "a"))
}

func TestRevertedFileOutlastsHandovers(t *testing.T) {
	old := releasedBinary(t, released.Latest)
	m, i := mountIntercepted(t, "--overwrite-delay=30m")
	path := m.Dir + "/f"
	check(t, os.WriteFile(path, []byte("old"), 0o644))
	i.refusesContent.Store(true)
	_, err := m.run(`exec sh -c 'echo new' 1<>%s`, path) // the close at its exit has no result
	check(t, err)
	loss := regexp.MustCompile(`has lost accepted changes.* path=` + regexp.QuoteMeta(path))
	soon(t, "the log to name the file", func() bool { return loss.MatchString(m.Log(math.MaxInt)) })
	i.refusesContent.Store(false)
	goBack := func() { check(t, errorOf(m.run("%s mount --upgrade %s", old, m.Dir))) }
	for _, step := range []func(){m.upgrade, m.crash, goBack, m.upgrade} {
		step()
		wantErrno(t, "a read", errorOf(os.ReadFile(path)), unix.EIO)
	}
	check(t, os.Remove(path))
	_, err = m.run(`"$1" umount %s`, m.Dir)
	wantFailure(t, "the unmount", err, "not all of its data is stored")
}
