package main

import (
	"errors"
	"os"
	"sync"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	syncedLogSize    = 4 << 20
	syncedRecordSize = 512
)

// syncedFS adds one fdatasync of a preallocated log to each call that a default mount commits. On top of
// the loopback, it is the limit of that mode.
type syncedFS struct {
	fuse.RawFileSystem
	log *os.File

	mu     sync.Mutex // guards the fields below
	offset int64
	dirty  map[uint64]bool // the files whose close will commit, with their attributes
}

func newSyncedFS(below fuse.RawFileSystem, path string) (*syncedFS, error) {
	log, err := os.Create(path)
	if err != nil {
		return nil, err
	}
	_, err = log.Write(make([]byte, syncedLogSize))
	return &syncedFS{RawFileSystem: below, log: log, dirty: map[uint64]bool{}}, errors.Join(err, log.Sync())
}

// commit makes a call durable if it has succeeded.
func (s *syncedFS) commit(status fuse.Status) fuse.Status {
	if !status.Ok() {
		return status
	}
	s.mu.Lock()
	s.offset = (s.offset + syncedRecordSize) % syncedLogSize
	_, err := s.log.WriteAt(make([]byte, syncedRecordSize), s.offset)
	s.mu.Unlock()
	if err == nil {
		err = unix.Fdatasync(int(s.log.Fd()))
	}
	return fuse.ToStatus(err)
}

// commitIf commits a call on a file that is dirty, or that is not. After that it is clean.
func (s *syncedFS) commitIf(dirty bool, file uint64, status fuse.Status) fuse.Status {
	s.mu.Lock()
	commits := s.dirty[file] == dirty
	if commits {
		delete(s.dirty, file)
	}
	s.mu.Unlock()
	if commits {
		return s.commit(status)
	}
	return status
}

func (s *syncedFS) Write(cancel <-chan struct{}, in *fuse.WriteIn, data []byte) (uint32, fuse.Status) {
	s.mu.Lock()
	s.dirty[in.NodeId] = true
	s.mu.Unlock()
	return s.RawFileSystem.Write(cancel, in, data)
}

func (s *syncedFS) Flush(cancel <-chan struct{}, in *fuse.FlushIn) fuse.Status {
	return s.commitIf(true, in.NodeId, s.RawFileSystem.Flush(cancel, in))
}

func (s *syncedFS) SetAttr(cancel <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	return s.commitIf(false, in.NodeId, s.RawFileSystem.SetAttr(cancel, in, out))
}

func (s *syncedFS) Create(cancel <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	return s.commit(s.RawFileSystem.Create(cancel, in, name, out))
}

func (s *syncedFS) Mkdir(cancel <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	return s.commit(s.RawFileSystem.Mkdir(cancel, in, name, out))
}

func (s *syncedFS) Symlink(cancel <-chan struct{}, in *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	return s.commit(s.RawFileSystem.Symlink(cancel, in, target, name, out))
}

func (s *syncedFS) Link(cancel <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	return s.commit(s.RawFileSystem.Link(cancel, in, name, out))
}

func (s *syncedFS) Rename(cancel <-chan struct{}, in *fuse.RenameIn, from, to string) fuse.Status {
	return s.commit(s.RawFileSystem.Rename(cancel, in, from, to))
}

func (s *syncedFS) Unlink(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return s.commit(s.RawFileSystem.Unlink(cancel, in, name))
}

func (s *syncedFS) Rmdir(cancel <-chan struct{}, in *fuse.InHeader, name string) fuse.Status {
	return s.commit(s.RawFileSystem.Rmdir(cancel, in, name))
}
