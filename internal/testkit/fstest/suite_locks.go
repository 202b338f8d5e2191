package fstest

import (
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/internal/testkit/child"
)

// lockKind is one of the three ways to lock a file.
type lockKind struct {
	name string
	set  func(f *os.File, typ int16, wait bool) error // F_RDLCK, F_WRLCK or F_UNLCK, the whole file
}

var lockKinds = []lockKind{
	{"flock", func(f *os.File, typ int16, wait bool) error {
		how := map[int16]int{unix.F_RDLCK: unix.LOCK_SH, unix.F_WRLCK: unix.LOCK_EX, unix.F_UNLCK: unix.LOCK_UN}[typ]
		if !wait {
			how |= unix.LOCK_NB
		}
		return retried(func() error { return unix.Flock(int(f.Fd()), how) })
	}},
	{"fcntl", func(f *os.File, typ int16, wait bool) error {
		cmd := unix.F_SETLK
		if wait {
			cmd = unix.F_SETLKW
		}
		return SetLock(f, cmd, typ, 0, 0)
	}},
	{"OFD", func(f *os.File, typ int16, wait bool) error {
		cmd := unix.F_OFD_SETLK
		if wait {
			cmd = unix.F_OFD_SETLKW
		}
		return SetLock(f, cmd, typ, 0, 0)
	}},
}

// SetLock is fcntl(2) with a lock of length bytes from start (0: to the end).
func SetLock(f *os.File, cmd int, typ int16, start, length int64) error {
	return retried(func() error {
		return unix.FcntlFlock(f.Fd(), cmd, &unix.Flock_t{Type: typ, Start: start, Len: length})
	})
}

// retried repeats what the Go runtime's own signals cut short.
func retried(call func() error) error {
	for {
		if err := call(); !errors.Is(err, syscall.EINTR) {
			return err
		}
	}
}

// refusedLock fails unless a lock was refused because of another one.
func refusedLock(t *testing.T, what string, err error) {
	t.Helper()
	if !errors.Is(err, syscall.EAGAIN) {
		t.Errorf("%s: %v, want EAGAIN", what, err)
	}
}

// Locks checks what locks must do between two mounts of the same directory, a and b.
func Locks(t *testing.T, a, b string) {
	for _, k := range lockKinds {
		t.Run(k.name, func(t *testing.T) {
			t.Run("hand-over", func(t *testing.T) { handOver(t, k, a, b) })
			t.Run("shared", func(t *testing.T) { sharedLocks(t, k, a, b) })
			t.Run("close", func(t *testing.T) { closedLocks(t, k, a, b) })
			t.Run("inherited", func(t *testing.T) { inheritedLocks(t, k, a, b) })
			t.Run("renamed", func(t *testing.T) { renamedLock(t, k, a, b) })
		})
	}
	t.Run("ranges", func(t *testing.T) { lockRanges(t, a, b) })
	t.Run("signal", func(t *testing.T) { interruptedLock(t, a, b) })
	t.Run("again", func(t *testing.T) { lockAgain(t, a) })
}

// lockFile makes a file and opens it on both sides.
func lockFile(t *testing.T, a, b string) (fa, fb *os.File) {
	t.Helper()
	name := filepath.Base(t.Name()) + time.Now().Format(".150405.000000000")
	fa, err := os.OpenFile(filepath.Join(a, name), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600)
	ok(t, err)
	fb = openBoth(t, filepath.Join(b, name))
	t.Cleanup(func() { fa.Close() })
	return fa, fb
}

// openBoth opens a file for reading and writing that another mount made.
func openBoth(t *testing.T, path string) *os.File {
	t.Helper()
	var f *os.File
	eventually(t, func() (err error) {
		f, err = os.OpenFile(path, os.O_RDWR, 0)
		return err
	})
	t.Cleanup(func() { f.Close() })
	return f
}

// handOver passes a file to and fro: who has the lock reads what the other one wrote
// under it, though both have the file open, and its pages cached, all the time.
func handOver(t *testing.T, k lockKind, a, b string) {
	fa, fb := lockFile(t, a, b)
	const rounds = 20
	turn := atomic.Int32{}
	work := func(f *os.File) error {
		for range rounds {
			if err := k.set(f, unix.F_WRLCK, true); err != nil {
				return err
			}
			if turn.Add(1) != 1 {
				return errors.New("both have the lock")
			}
			var n [1]byte
			if _, err := f.ReadAt(n[:], 0); err != nil && !errors.Is(err, io.EOF) {
				return err
			}
			n[0]++
			if _, err := f.WriteAt(n[:], 0); err != nil {
				return err
			}
			turn.Add(-1)
			if err := k.set(f, unix.F_UNLCK, true); err != nil {
				return err
			}
		}
		return nil
	}
	other := make(chan error, 1)
	go func() { other <- work(fb) }()
	ok(t, work(fa))
	ok(t, <-other)
	ok(t, k.set(fa, unix.F_RDLCK, true))
	var n [1]byte
	if _, err := fa.ReadAt(n[:], 0); err != nil || n[0] != 2*rounds {
		t.Errorf("the file counts %d (%v), want %d", n[0], err, 2*rounds)
	}
}

func sharedLocks(t *testing.T, k lockKind, a, b string) {
	fa, fb := lockFile(t, a, b)
	ok(t, k.set(fa, unix.F_RDLCK, false))
	ok(t, k.set(fb, unix.F_RDLCK, false))
	refusedLock(t, "a write lock beside a read lock", k.set(fb, unix.F_WRLCK, false))
	ok(t, k.set(fa, unix.F_UNLCK, false))
	ok(t, k.set(fb, unix.F_WRLCK, false))
	refusedLock(t, "a read lock beside a write lock", k.set(fa, unix.F_RDLCK, false))
	ok(t, k.set(fb, unix.F_RDLCK, false))
	ok(t, k.set(fa, unix.F_RDLCK, false))
}

// closedLocks: close(2) of any descriptor of a file drops a process's fcntl locks on it;
// the others go with the last descriptor of their open file.
func closedLocks(t *testing.T, k lockKind, a, b string) {
	fa, fb := lockFile(t, a, b)
	ok(t, k.set(fa, unix.F_WRLCK, false))
	second, err := os.Open(fa.Name())
	ok(t, err)
	ok(t, second.Close())
	if k.name == "fcntl" {
		ok(t, k.set(fb, unix.F_WRLCK, false))
		return
	}
	refusedLock(t, "after another open file was closed", k.set(fb, unix.F_WRLCK, false))
	twin, err := unix.Dup(int(fa.Fd()))
	ok(t, err)
	ok(t, unix.Close(twin))
	refusedLock(t, "after a duplicate was closed", k.set(fb, unix.F_WRLCK, false))
	ok(t, fa.Close())
	ok(t, k.set(fb, unix.F_WRLCK, true))
}

// inheritedLocks: a child process has the open file, and the locks that belong to it, but
// not the fcntl locks of its parent, and drops none of them when it ends.
func inheritedLocks(t *testing.T, k lockKind, a, b string) {
	fa, fb := lockFile(t, a, b)
	ok(t, k.set(fa, unix.F_WRLCK, false))
	cat := exec.Command("cat")
	cat.ExtraFiles = []*os.File{fa}
	in, err := cat.StdinPipe()
	ok(t, err)
	ok(t, child.Start(cat))
	if k.name == "fcntl" {
		ok(t, in.Close())
		ok(t, cat.Wait())
		refusedLock(t, "after the child ended", k.set(fb, unix.F_WRLCK, false))
		return
	}
	ok(t, fa.Close())
	refusedLock(t, "while a child has the open file", k.set(fb, unix.F_WRLCK, false))
	ok(t, in.Close())
	ok(t, cat.Wait())
	ok(t, k.set(fb, unix.F_WRLCK, true))
}

func renamedLock(t *testing.T, k lockKind, a, b string) {
	fa, fb := lockFile(t, a, b)
	ok(t, k.set(fa, unix.F_WRLCK, false))
	ok(t, os.Rename(fb.Name(), fb.Name()+".moved"))
	moved := openBoth(t, fb.Name()+".moved")
	refusedLock(t, "by the new name", k.set(moved, unix.F_WRLCK, false))
	ok(t, k.set(fa, unix.F_UNLCK, false))
	ok(t, k.set(moved, unix.F_WRLCK, false))
}

// lockRanges: locks are of bytes, fcntl's and OFD's are in each other's way, flock's in
// nobody's but its own, and F_GETLK tells who is.
func lockRanges(t *testing.T, a, b string) {
	fa, fb := lockFile(t, a, b)
	ok(t, SetLock(fa, unix.F_SETLK, unix.F_WRLCK, 10, 10))
	ok(t, SetLock(fb, unix.F_SETLK, unix.F_WRLCK, 0, 10))
	ok(t, SetLock(fb, unix.F_SETLK, unix.F_RDLCK, 20, 0))
	ok(t, unix.Flock(int(fb.Fd()), unix.LOCK_EX|unix.LOCK_NB))
	refusedLock(t, "bytes 15 to 24", SetLock(fb, unix.F_OFD_SETLK, unix.F_RDLCK, 15, 1))
	l := unix.Flock_t{Type: unix.F_RDLCK, Start: 5, Len: 10}
	ok(t, unix.FcntlFlock(fb.Fd(), unix.F_GETLK, &l))
	if l.Type != unix.F_WRLCK || l.Start != 10 || l.Len != 10 || l.Pid != 0 {
		t.Errorf("F_GETLK says %+v", l)
	}
	ok(t, SetLock(fa, unix.F_SETLK, unix.F_UNLCK, 12, 3)) // which leaves two
	ok(t, SetLock(fb, unix.F_SETLK, unix.F_WRLCK, 12, 3))
	refusedLock(t, "the byte before", SetLock(fb, unix.F_SETLK, unix.F_WRLCK, 11, 1))
	refusedLock(t, "the byte after", SetLock(fb, unix.F_SETLK, unix.F_WRLCK, 15, 1))
	l = unix.Flock_t{Type: unix.F_WRLCK, Start: 12, Len: 3}
	ok(t, unix.FcntlFlock(fb.Fd(), unix.F_GETLK, &l))
	if l.Type != unix.F_UNLCK {
		t.Errorf("F_GETLK says %+v of what is one's own", l)
	}
}

// interruptedLock: a signal ends a wait (flock -w has an alarm), and leaves no lock.
func interruptedLock(t *testing.T, a, b string) {
	fa, fb := lockFile(t, a, b)
	ok(t, unix.Flock(int(fa.Fd()), unix.LOCK_EX))
	err := child.Run(exec.Command("flock", "-w", "0.3", fb.Name(), "true"))
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 1 {
		t.Errorf("flock -w ends with %v, want exit code 1", err)
	}
	ok(t, unix.Flock(int(fa.Fd()), unix.LOCK_UN))
	ok(t, unix.Flock(int(fb.Fd()), unix.LOCK_EX|unix.LOCK_NB))
}

// lockAgain: who opens and locks right after a close finds the file free, as scripts with
// flock -n rely on it.
func lockAgain(t *testing.T, a string) {
	path := filepath.Join(a, "again")
	for i := range 50 {
		f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
		ok(t, err)
		if err := retried(func() error { return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) }); err != nil {
			t.Fatalf("round %d: %v", i, err)
		}
		ok(t, f.Close())
	}
}
