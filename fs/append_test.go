package fs_test

import (
	"os"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/skshohagmiah/bucketdb/fs"
	"github.com/skshohagmiah/bucketdb/integration/need"
	"github.com/skshohagmiah/bucketdb/server/api"
)

// inEachWriteMode runs a test with the file "log" open, which has ten digits. other appends to it as another client.
func inEachWriteMode(t *testing.T, flags int, test func(t *testing.T, f *os.File, other func(string), stored func() string)) {
	need.Root(t) // to trace itself whatever Yama says
	for name, set := range map[string]func(*fs.Options){"default": nil, "export": export,
		"writeback": func(o *fs.Options) { o.Writeback, o.Backend = true, o.Backend.(nodeClient).REST },
		"direct":    func(o *fs.Options) { o.DirectIO = true }} {
		t.Run(name, func(t *testing.T) {
			dir, cluster, _ := mount(t, set)
			ino := cluster.PutRaw(root(t, cluster), "log", []byte("0123456789"))
			f, err := os.OpenFile(dir+"/log", flags, 0)
			ok(t, err)
			defer f.Close()
			test(t, f, func(text string) {
				_, _, err := cluster.Another().Write(t.Context(), ino, 0, strings.NewReader(text), api.WriteOptions{Append: true})
				ok(t, err)
			}, func() string {
				ok(t, f.Sync())
				return content(t, cluster, "log")
			})
		})
	}
}

func pwritev2(t *testing.T, f *os.File, text string, offset int64, flags int) {
	t.Helper()
	_, err := unix.Pwritev2(int(f.Fd()), [][]byte{[]byte(text)}, offset, flags)
	ok(t, err)
}

// needNoAppend skips a test before Linux 6.9.
func needNoAppend(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/probe")
	ok(t, err)
	defer f.Close()
	if _, err := unix.Pwritev2(int(f.Fd()), [][]byte{{0}}, 0, unix.RWF_NOAPPEND); err != nil {
		t.Skip("the kernel lacks RWF_NOAPPEND: ", err)
	}
}

func TestWriteWithNoAppendStaysAtItsOffset(t *testing.T) {
	needNoAppend(t)
	inEachWriteMode(t, os.O_RDWR|os.O_APPEND, func(t *testing.T, f *os.File, other func(string), stored func() string) {
		_, err := f.WriteString("a")
		ok(t, err)
		pwritev2(t, f, "XY", 2, unix.RWF_NOAPPEND)
		pwritev2(t, f, "b", 0, 0)
		pwritev2(t, f, "Z", 13, unix.RWF_NOAPPEND)
		if got := stored(); got != "01XY456789ab\x00Z" {
			t.Errorf("%q", got)
		}
		other("other")
		pwritev2(t, f, "OT", 14, unix.RWF_NOAPPEND) // where the kernel has the end
		if got := stored(); got != "01XY456789ab\x00ZOTher" {
			t.Errorf("%q", got)
		}
	})
}

func TestWriteWithAppendFlagKeepsRemoteAppends(t *testing.T) {
	inEachWriteMode(t, os.O_RDWR, func(t *testing.T, f *os.File, other func(string), stored func() string) {
		other("-first")
		pwritev2(t, f, "-a", 0, unix.RWF_APPEND)
		stored()
		pwritev2(t, f, "-b", 0, unix.RWF_APPEND)
		other("-second")
		pwritev2(t, f, "X", 0, 0)
		got := stored()
		if got != "X123456789-first-a-second-b" && got != "X123456789-first-a-b-second" {
			t.Errorf("%q", got)
		}
		read := make([]byte, len(got))
		eventually(t, "the mount reads what is stored", func() bool {
			n, _ := f.ReadAt(read, 0)
			return string(read[:n]) == got
		})
	})
}

// submit writes through Linux's AIO, whose flags /proc does not show.
func submit(t *testing.T, f *os.File, text string, offset int64, flags uint32) error {
	const pwrite = 1
	data, aio := []byte(text), uintptr(0)
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&aio)), 0); errno != 0 {
		t.Skip("the kernel has no AIO: ", errno)
	}
	defer unix.Syscall(unix.SYS_IO_DESTROY, aio, 0, 0)
	request := &struct { // struct iocb, on a little-endian machine of 64 bits
		_          uint64
		_, flags   uint32
		op, _      uint16
		fd         uint32
		buf        *byte
		length, at int64
		_          [2]uint64
	}{flags: flags, op: pwrite, fd: uint32(f.Fd()), buf: &data[0], length: int64(len(data)), at: offset}
	var event struct{ _, _, result, _ int64 }
	if _, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, aio, 1, uintptr(unsafe.Pointer(&request))); errno != 0 {
		return errno
	}
	if _, _, errno := unix.Syscall6(unix.SYS_IO_GETEVENTS, aio, 1, 1, uintptr(unsafe.Pointer(&event)), 0, 0); errno != 0 {
		return errno
	}
	if event.result < 0 {
		return syscall.Errno(-event.result)
	}
	return nil
}

func TestHiddenNoAppendIsRefused(t *testing.T) {
	needNoAppend(t)
	inEachWriteMode(t, os.O_WRONLY|os.O_APPEND, func(t *testing.T, f *os.File, other func(string), stored func() string) {
		ok(t, submit(t, f, "-a", 0, 0))
		for _, offset := range []int64{2, 10, 100} {
			if err := submit(t, f, "XY", offset, unix.RWF_NOAPPEND); err != syscall.EOPNOTSUPP {
				t.Errorf("at %d: %v", offset, err)
			}
		}
		stored()
		other("-other")
		ok(t, submit(t, f, "-b", 0, 0)) // the kernel's size is outdated
		if got := stored(); got != "0123456789-a-other-b" {
			t.Errorf("%q", got)
		}
	})
}
