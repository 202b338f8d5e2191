package diskcache

import (
	"cmp"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"math/bits"
	"os"
	"sync"
	"syscall"
	"time"
)

const (
	// sweepRest is how many times as long as it took a sweep is followed by none.
	sweepRest = 10
	// diskReserve is the part of its disk (one in so many) that the cache leaves free.
	diskReserve = 20
	// leastRoom is the room below which the disk counts as full.
	leastRoom = 2 * blockSize
	// lookAfter is how often the cache looks whether others have filled the disk.
	lookAfter = time.Minute
	// listed is how many names of a directory are in memory at a time.
	listed = 1000
)

// usage is a file with the bytes that all who share the directory have put there. It is right but for what a killed
// process had under way, and what was put twice; each sweep sets it right. A sweep overlooks the
// blocks that are being written, so the cache may exceed its bound by those until the next one.
type usage struct {
	mu sync.Mutex // the file's lock does not keep out who has the same descriptor
	f  *os.File
}

func (u *usage) get() int64 {
	var raw [8]byte
	if _, err := u.f.ReadAt(raw[:], 0); err != nil {
		return 0 // nobody has written yet
	}
	return int64(binary.LittleEndian.Uint64(raw[:]))
}

// add changes it by n, and returns what it is then; not above limit, and not while another process does the same.
func (u *usage) add(n, limit int64) (now int64, ok bool, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !lock(u.f) {
		return 0, false, nil
	}
	defer unlock(u.f)
	now = max(u.get()+n, 0)
	if now > limit {
		return now, false, nil
	}
	_, err = u.f.WriteAt(binary.LittleEndian.AppendUint64(nil, uint64(now)), 0)
	return now, err == nil, err
}

// lock takes a file that processes share, unless one has it.
func lock(f *os.File) bool { return flock(f, syscall.LOCK_EX|syscall.LOCK_NB) == nil }

func unlock(f *os.File) { _ = flock(f, syscall.LOCK_UN) }

func flock(f *os.File, how int) error {
	conn, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var refused error
	err = conn.Control(func(fd uintptr) { refused = syscall.Flock(int(fd), how) })
	return errors.Join(err, refused)
}

// take reports whether there is room for n bytes more, and has the sweeper make some before there is none.
func (d *directory) take(n int64) (bool, error) {
	limit := d.allowed.Load()
	now, ok, err := d.usage.add(n, limit)
	if now > sweepAt(limit) {
		d.wake.Notify()
	}
	return ok, err
}

// A sweep drops what was used least recently when more than sweepAt is full, until it is sweepTo.
func sweepAt(limit int64) int64 { return limit - limit/16 }
func sweepTo(limit int64) int64 { return limit - limit/4 }

// run sweeps once in the beginning, since a process that was killed may have left a wrong usage, and then when asked.
func (d *directory) run() {
	defer close(d.done)
	for {
		start := time.Now()
		if err := d.sweep(start); err != nil && !errors.Is(err, os.ErrClosed) {
			d.cache.fail(d, err)
		}
		rest := time.NewTimer(sweepRest * time.Since(start))
		select {
		case <-d.quit:
			rest.Stop()
			return
		case <-rest.C:
		}
		if !d.wait() {
			return
		}
	}
}

// wait returns when a sweep is due: somebody wants room, or others have filled the disk. False: the cache is closing.
func (d *directory) wait() bool {
	look := time.NewTicker(lookAfter)
	defer look.Stop()
	for {
		select {
		case <-d.quit:
			return false
		case <-d.wake:
			return true
		case <-look.C:
			total := d.usage.get()
			if limit, err := d.room(total); err == nil && total > sweepAt(limit) {
				return true
			}
		}
	}
}

// sweep measures what is there, and makes room, unless another process is at it. It holds nothing in memory but a
// count for each age, however many files there are.
func (d *directory) sweep(now time.Time) error {
	if !lock(d.sweeping) {
		return nil // who wants room asks again
	}
	defer unlock(d.sweeping)
	before := d.usage.get()
	var total int64
	var ages [ageClasses]int64
	if err := d.each(func(_ string, size int64, used time.Time) {
		total += size
		ages[ageClass(now.Sub(used))] += size
	}); err != nil {
		return err
	}
	limit, err := d.room(total)
	if err != nil {
		return err
	}
	if excess := total - sweepTo(limit); total > sweepAt(limit) {
		oldest := ageClasses - 1
		for sum := ages[oldest]; sum < excess && oldest > 0; sum += ages[oldest] {
			oldest--
		}
		err = d.each(func(name string, size int64, used time.Time) {
			if excess > 0 && ageClass(now.Sub(used)) >= oldest && d.root.Remove(name) == nil {
				excess -= size
				total -= size
				d.cache.evicted.Add(size)
			}
		})
	}
	_, ok, addErr := d.usage.add(total-before, math.MaxInt64) // what was put there meanwhile stays counted
	if !ok && addErr == nil {
		d.wake.Notify()
	}
	if d.allowed.Store(limit); limit < leastRoom {
		return errFull
	}
	return cmp.Or(err, addErr)
}

// room is how many bytes the cache may have, where it has total: never so many that the disk is full.
func (d *directory) room(total int64) (int64, error) {
	f, err := d.root.Open(".")
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var st syscall.Statfs_t
	if err := syscall.Fstatfs(int(f.Fd()), &st); err != nil {
		return 0, os.NewSyscallError("statfs", err)
	}
	spare := (int64(st.Bavail) - int64(st.Blocks/diskReserve)) * int64(cmp.Or(st.Frsize, st.Bsize))
	return max(0, min(d.cache.opts.Size, total+spare)), nil
}

// each calls fn for every block: its name, what it takes on disk, when it was used last.
func (d *directory) each(fn func(name string, size int64, used time.Time)) error {
	return d.list(".", func(shard string) error {
		if len(shard) != 2 {
			return nil // a file of ours
		}
		return d.list(shard, func(name string) error {
			info, err := d.root.Lstat(shard + "/" + name)
			if err != nil {
				return nil // dropped meanwhile
			}
			if st, ok := info.Sys().(*syscall.Stat_t); ok && info.Mode().IsRegular() {
				fn(shard+"/"+name, st.Blocks*512, info.ModTime())
			}
			return nil
		})
	})
}

// list calls fn for the names in a directory. It fails with os.ErrClosed once the cache is closing.
func (d *directory) list(dir string, fn func(name string) error) error {
	f, err := d.root.Open(dir)
	if err != nil {
		return err
	}
	defer f.Close()
	for {
		select {
		case <-d.quit:
			return os.ErrClosed
		default:
		}
		names, err := f.Readdirnames(listed)
		for _, name := range names {
			if err := fn(name); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// ageClasses is how many classes of ages there are: eight for each doubling.
const ageClasses = 62 * 8

// ageClass is higher for what is older by an eighth.
func ageClass(age time.Duration) int {
	ms := uint64(max(age.Milliseconds(), 0))
	if ms < 16 {
		return int(ms)
	}
	n := bits.Len64(ms) - 4
	return n*8 + int(ms>>n)
}
