package notify

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// thread makes the system calls. The process's descriptors mean nothing on it, so it must not log or
// use the network.
type thread struct {
	id      atomic.Uint32 // 0 unless it runs
	work    chan func() error
	results chan error
}

func (t *thread) start() {
	t.work, t.results = make(chan func() error), make(chan error)
	goOnOwnThread(func(id uint32) {
		t.id.Store(id)
		defer t.id.Store(0) // before another thread can get the ID
		for f := range t.work {
			t.results <- f()
		}
	})
}

// do runs f on the thread. It is not safe for concurrent use.
func (t *thread) do(f func() error) error {
	t.work <- f
	return <-t.results
}

func (t *thread) stop() { close(t.work) }

// goOnOwnThread runs f on a thread that runs nothing else and ends with it. That is never the main
// thread, which cannot end, and whose descriptors /proc shows as those of the process.
func goOnOwnThread(f func(id uint32)) {
	placed := make(chan struct{})
	go func() {
		runtime.LockOSThread()
		if id := unix.Gettid(); id != unix.Getpid() {
			close(placed)
			f(uint32(id))
			return
		}
		goOnOwnThread(f) // while this goroutine occupies the main thread
		runtime.UnlockOSThread()
		close(placed)
	}()
	<-placed
}

// leaveDescriptorTable gives the thread a descriptor table of its own, with only those of Go's
// poller, which the runtime uses from any thread. The runtime starts no thread from a locked one, so
// none inherits the table.
func leaveDescriptorTable() error {
	time.AfterFunc(time.Hour, func() {}).Stop() // the first timer creates the poller
	if err := unix.Unshare(unix.CLONE_FILES); err != nil {
		return os.NewSyscallError("unshare", err)
	}
	dir, err := unix.Open(ownFDs, unix.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return fmt.Errorf("%s: %w", ownFDs, err)
	}
	defer unix.Close(dir)
	var names []string
	buf := make([]byte, 4096)
	for {
		n, err := unix.ReadDirent(dir, buf)
		if err != nil {
			return fmt.Errorf("%s: %w", ownFDs, err)
		}
		if n == 0 {
			break
		}
		_, _, names = unix.ParseDirent(buf[:n], -1, names)
	}
	for _, name := range names {
		n, _ := unix.Readlinkat(dir, name, buf) // the poller's links are always readable
		target := string(buf[:max(n, 0)])
		if fd, err := strconv.Atoi(name); err == nil && fd != dir && target != "anon_inode:[eventpoll]" && target != "anon_inode:[eventfd]" {
			unix.Close(fd)
		}
	}
	return nil
}
