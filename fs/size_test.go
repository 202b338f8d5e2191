package fs_test

import (
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/fs/fstest"
)

// openBare opens as C does: os.Open asks for the attributes, too.
func openBare(t *testing.T, path string, flags int) int {
	t.Helper()
	fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0o600)
	ok(t, err)
	t.Cleanup(func() { unix.Close(fd) })
	return fd
}

// Some calls end at the size that the kernel remembers, and never ask whether that is still so.
func TestCallsThatDoNotAskForTheSize(t *testing.T) {
	more := strings.Repeat("new", 5000)
	for call, transfer := range map[string]func(to, from int) (int, error){
		"copy_file_range": func(to, from int) (int, error) { return unix.CopyFileRange(from, nil, to, nil, 1<<20, 0) },
		"sendfile":        func(to, from int) (int, error) { return unix.Sendfile(to, from, nil, 1<<20) },
	} {
		for _, after := range []string{"open", "lock"} {
			t.Run(call+" after "+after, func(t *testing.T) {
				dir, fake, _ := mount(t, func(o *fs.Options) { o.CacheTTL = time.Hour })
				fake.HoldEvents(true)
				ino := fake.PutRaw(root(t, fake), "log", []byte("old"))
				from := openBare(t, dir+"/log", unix.O_RDONLY)
				_, err := unix.Pread(from, make([]byte, 3), 0) // the kernel has the last page, with zeros behind
				ok(t, err)
				appendElsewhere(t, fake, ino, more)
				if after == "open" {
					from = openBare(t, dir+"/log", unix.O_RDONLY)
				} else {
					ok(t, unix.Flock(from, unix.LOCK_SH))
				}
				to := openBare(t, dir+"/copy", unix.O_WRONLY|unix.O_CREAT)
				for n := 1; n > 0 || err == unix.EINTR; {
					n, err = transfer(to, from)
				}
				ok(t, err)
				ok(t, unix.Fsync(to))
				if got := content(t, fake, "copy"); got != "old"+more {
					t.Errorf("the copy has %d bytes, and begins with %.10q", len(got), got)
				}
			})
		}
	}
}

// Once stat has told the time of a write, only another change moves it.
func TestFlushLeavesTheCtime(t *testing.T) {
	dir, fake, _ := mount(t, func(o *fs.Options) { slowWriteback(o); o.CacheTTL = -1 })
	f, ino := openLog(t, dir, fake, []byte("old"), 0)
	listening(t, fake)
	ctime := func() int64 {
		var st unix.Stat_t
		ok(t, unix.Stat(dir+"/log", &st))
		return st.Ctim.Nano()
	}
	for name, change := range map[string]func(){
		"chmod":             func() { ok(t, os.Chmod(dir+"/log", 0o600)) },
		"a write here":      func() { line(t, f, "x"); ok(t, f.Sync()) },
		"a write elsewhere": func() { appendElsewhere(t, fake, ino, "x") },
	} {
		line(t, f, "new")
		written := ctime()
		ok(t, f.Sync())
		if got := ctime(); got != written {
			t.Errorf("fsync moved the ctime by %d ns", got-written)
		}
		if change(); ctime() <= written {
			t.Errorf("%s left the ctime", name)
		}
	}
	_, err := f.Seek(0, io.SeekStart)
	ok(t, err)
	line(t, f, "new")
	written := ctime()
	appendElsewhere(t, fake, ino, "x")
	ok(t, f.Sync())
	eventually(t, "a write of another between stat and fsync moves the ctime", func() bool { return ctime() > written })
}

// listening waits until the mount takes in events: their beginning makes it doubt what it knows.
func listening(t *testing.T, fake *fstest.Fake) {
	t.Helper()
	fake.PutRaw(root(t, fake), "event", nil)
	eventually(t, "the mount listens", fake.Heard)
}
