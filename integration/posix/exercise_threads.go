package posix

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

const (
	threads    = 4
	sharedSize = 64 << 10
)

// slot is a range of the shared file that one thread has to itself; want is what it put there last.
type slot struct {
	off  int
	want []byte
}

// Threads exercises one file from several threads at once, by read(2), write(2) and a shared mapping. Each has bytes of its
// own, in pages that it shares with the others: so it knows what it must find, however they take turns. At the end the
// file is read by way of the last of Dirs.
func (e Exercise) Threads(t testing.TB) {
	x := e.start(t)
	want, slots := make([]byte, sharedSize), make([][]slot, threads)
	for off, i := 0, 0; off < sharedSize; i++ {
		n := min(1+x.rng.IntN([]int{8, 500, 3000, 10_000}[x.rng.IntN(4)]), sharedSize-off)
		slots[i%threads] = append(slots[i%threads], slot{off, want[off : off+n]})
		off += n
	}
	x.same("", "", os.WriteFile(e.Dirs[0]+"/shared", want, 0o644), nil)
	f := x.reopen(nil, e.Dirs[0]+"/shared")
	defer f.Close()
	mapping, err := unix.Mmap(int(f.Fd()), 0, sharedSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	x.same("", "", err, nil)
	var wg sync.WaitGroup
	for thread, own := range slots {
		rng := rand.New(rand.NewPCG(e.Seed, uint64(1+thread)))
		wg.Go(func() {
			for n := 0; n < e.Ops/threads && !t.Failed() && !x.expired(); n++ {
				s := own[rng.IntN(len(own))]
				if err := s.step(rng, f, mapping[s.off:][:len(s.want)]); err != nil {
					t.Errorf("seed %d, thread %d, operation %d, [%d, %d): %v", e.Seed, thread, n, s.off, s.off+len(s.want), err)
				}
			}
		})
	}
	wg.Wait()
	x.same("", "", errors.Join(unix.Munmap(mapping), f.Close()), nil)
	if got, err := os.ReadFile(e.Dirs[len(e.Dirs)-1] + "/shared"); !t.Failed() && (err != nil || !bytes.Equal(got, want)) {
		x.differ(fmt.Sprint(firstDifference(got, want), " ", err), "what the threads wrote")
	}
}

// step changes the slot one way or the other, or not at all, and looks at it.
func (s slot) step(rng *rand.Rand, f *os.File, mapped []byte) (err error) {
	change := func() {
		for i, by := 0, byte(1+rng.IntN(255)); i < len(s.want); i++ {
			s.want[i] += by
		}
	}
	did := "nothing"
	switch n := rng.IntN(100); {
	case n < 45:
		change()
		did = "write"
		_, err = f.WriteAt(s.want, int64(s.off))
	case n < 80:
		change()
		did = "a store"
		copy(mapped, s.want)
	case n < 82:
		did, err = "fsync", f.Sync()
	}
	got, how := make([]byte, len(s.want)), "the mapping"
	if rng.IntN(2) == 0 {
		copy(got, mapped)
	} else if how = "read"; err == nil {
		_, err = f.ReadAt(got, int64(s.off))
	}
	if err == nil && !bytes.Equal(got, s.want) {
		err = fmt.Errorf("after %s, %s has %s", did, how, firstDifference(got, s.want))
	}
	return err
}

// Followers has threads read the end of a file without pause, by way of the first of Dirs, while Ops lines are added to it by way
// of the last, which opens it with flags; fsync follows each where that is another. None may find a byte that nobody wrote.
func (e Exercise) Followers(t testing.TB, flags int) {
	x := e.start(t)
	const (
		line         = "line\n"
		pollsPerLine = 200 // so that they spend their time in the kernel's pages, not in questions to the mount
	)
	name := fmt.Sprint("/followed", flags)
	x.same("", "", os.WriteFile(e.Dirs[0]+name, nil, 0o644), nil)
	var wg sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer func() { stop(); wg.Wait() }()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(runtime.GOMAXPROCS(0) + threads)) // who takes turns is the kernel's affair
	polled := make(chan struct{}, 1)
	for range threads {
		f, err := os.Open(e.Dirs[0] + name)
		x.same("", "", err, nil)
		wg.Go(func() {
			defer f.Close()
			defer stop()
			fd := int(f.Fd())
			for at, polls, buf := 0, 1, make([]byte, 64); ctx.Err() == nil; polls++ {
				if polls%pollsPerLine == 0 {
					select {
					case polled <- struct{}{}:
					default:
					}
				}
				n, err := unix.Pread(fd, buf, int64(at))
				if err == unix.EINTR { // a mount that cannot see the thread takes Go's own signals for deadly, after a second
					continue
				}
				if err != nil || bytes.IndexByte(buf[:n], 0) >= 0 {
					t.Errorf("at %d, %q was read: %v", at, buf[:max(n, 0)], err)
					return
				}
				at += max(0, n-1) // the last byte again: at the very end the kernel looks at no page
			}
		})
	}
	log, err := os.OpenFile(e.Dirs[len(e.Dirs)-1]+name, os.O_WRONLY|flags, 0)
	for n := 0; n < e.Ops && err == nil && ctx.Err() == nil && !x.expired(); n++ {
		select {
		case <-polled:
		case <-ctx.Done():
		}
		if _, err = log.WriteString(line); err == nil && len(e.Dirs) > 1 {
			err = log.Sync()
		}
	}
	x.same("", "", errors.Join(err, log.Close()), nil)
}
