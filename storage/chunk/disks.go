package chunk

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"
	"syscall"

	"github.com/skshohagmiah/bucketdb/storage/object"
)

// disks returns the attached disks. Callers must not modify the list.
func (s *Store) disks() []*disk { return *s.attached.Load() }

func (s *Store) diskAt(dir string) *disk {
	for _, d := range s.disks() {
		if d.dir == filepath.Clean(dir) {
			return d
		}
	}
	return nil
}

// Attach adds a disk, and recovers it from a crash. If readOnly is set, or the disk cannot be written,
// it is attached as failed, provided that it can be read and another disk takes the writes. Different
// disks can be attached concurrently.
func (s *Store) Attach(dir string, readOnly error) error {
	if h := s.Hang(dir); h != nil && !isClosed(h.Ended()) {
		return object.WithOp(fmt.Errorf("storage path %s: %w", dir, ErrHung), "chunk.open", "", "")
	}
	d := s.newDisk(filepath.Clean(dir))
	s.hangs.Delete(d.dir)
	d.watchdog.attaching.Store(true)
	defer d.watchdog.attaching.Store(false)
	err := readOnly
	if err == nil {
		err = d.open()
	}
	if err != nil {
		_, unreadable := d.fs.ReadDir(OpList, d.chunks())
		if unreadable != nil || object.IsKind(err, object.KindVersion) || !s.hasWritableBesides(d) {
			return object.WithOp(fmt.Errorf("storage path %s: %w", dir, err), "chunk.open", "", "")
		}
		d.fail(err)
		if err := d.packs.load(); err != nil {
			return object.WithOp(fmt.Errorf("storage path %s: %w", dir, err), "chunk.open", "", "")
		}
	}
	d.files.load()
	s.changeDisks(func(list []*disk) []*disk { return append(list, d) })
	return nil
}

// Detach stops using a disk, and waits for its puts. Pass the cause if the disk has failed:
// nothing more is then written to it.
func (s *Store) Detach(dir string, cause error) {
	d := s.diskAt(dir)
	if d == nil {
		return
	}
	if cause != nil {
		d.fail(cause)
	}
	s.changeDisks(func(list []*disk) []*disk { return slices.DeleteFunc(list, func(x *disk) bool { return x == d }) })
	_ = s.files.close() // they were only read
	d.drain()
	d.packs.detached.Store(true)
	d.close()
}

// changeDisks replaces the list, and counts the directories that share each device.
func (s *Store) changeDisks(change func([]*disk) []*disk) {
	s.attaching.Lock()
	defer s.attaching.Unlock()
	list := change(slices.Clone(s.disks()))
	shares := map[uint64]uint64{}
	for _, d := range list {
		shares[d.device]++
	}
	for _, d := range list {
		d.sharers.Store(shares[d.device])
	}
	s.attached.Store(&list)
}

// Fail closes a disk for writes, unless it is the last that takes them.
func (s *Store) Fail(dir string, cause error) {
	if d := s.diskAt(dir); d != nil && s.hasWritableBesides(d) {
		d.fail(cause)
	}
}

// Failure returns why a disk is closed for writes, or nil. It does not touch the disk.
func (s *Store) Failure(dir string) error {
	if d := s.diskAt(dir); d != nil {
		return d.failure()
	}
	return nil
}

// Refusal returns why the last writable disk, which Fail keeps open, has stored no chunk since a put
// failed there, or nil. A lack of space does not count. It does not touch the disk.
func (s *Store) Refusal(dir string) error {
	if d := s.diskAt(dir); d != nil {
		if err := d.refusal.Load(); err != nil {
			return err
		}
	}
	return nil
}

// notePut records the outcome of a put for Refusal.
func (s *Store) notePut(d *disk, err error) {
	switch {
	case err == nil:
		if d.refusal.Load() != nil {
			d.refusal.Store(nil)
		}
	case (IsDiskFault(err) || errors.Is(err, fs.ErrNotExist)) && !s.hasWritableBesides(d):
		d.refusal.CompareAndSwap(nil, &object.Error{Kind: object.KindInternal, Err: fmt.Errorf("%s refuses writes (%w): check the disk", d.dir, err)})
	}
}

func (s *Store) hasWritableBesides(d *disk) bool {
	return slices.ContainsFunc(s.disks(), func(x *disk) bool { return x != d && x.takesWrites() })
}

// bypassed reports whether d has failed and other disks do its work. Its chunks can still be read,
// but do not count as stored, and nothing on it is changed.
func (s *Store) bypassed(d *disk) bool { return d.failure() != nil && s.hasWritableBesides(d) }

// absorb fails d if err shows a fault of the disk. It reports whether the caller can go on as if d
// did not have the chunk.
func (s *Store) absorb(d *disk, err error) bool {
	if IsDiskFault(err) {
		s.Fail(d.dir, err)
	}
	return err != nil && s.bypassed(d)
}

// IsDiskFault reports whether err comes from the state of a disk, as opposed to a lack of space or
// of a resource of the process.
func IsDiskFault(err error) bool {
	var errno syscall.Errno
	if !errors.As(err, &errno) || errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist) {
		return false
	}
	passing := []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EINTR, syscall.EAGAIN}
	return !slices.Contains(passing, errno) && !object.IsKind(err, object.KindNoSpace)
}

// drain closes the disk for new chunks, and waits for the puts in progress.
func (d *disk) drain() {
	d.writing.Lock()
	defer d.writing.Unlock()
	d.draining.Store(true)
}

func (d *disk) takesWrites() bool { return !d.draining.Load() && d.failure() == nil }

// onEachDisk runs fn on all disks at once, and joins its errors.
func (s *Store) onEachDisk(fn func(*disk) error) error {
	list := s.disks()
	if len(list) == 1 {
		return fn(list[0])
	}
	errs := make([]error, len(list))
	var all sync.WaitGroup
	for i, d := range list {
		all.Go(func() { errs[i] = fn(d) })
	}
	all.Wait()
	return errors.Join(errs...)
}
