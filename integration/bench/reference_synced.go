package main

import (
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	syncedLogSize    = 4 << 20
	syncedRecordSize = 512
	// logReference is the process that commits for a syncedFS. It inherits its listener.
	logReference = "log"
)

// syncedFS adds one commit to each call that a default mount commits: it sends a record over TCP to a
// second process, which writes it to a preallocated log and replies after fdatasync. On top of the
// loopback, it is the limit of that mode.
type syncedFS struct {
	fuse.RawFileSystem
	log  string // the address of that process
	idle chan net.Conn

	mu    sync.Mutex      // guards dirty
	dirty map[uint64]bool // the files whose close will commit, with their attributes
}

// newSyncedFS starts the process of the log, which ends with this one.
func newSyncedFS(below fuse.RawFileSystem, path string) (*syncedFS, error) {
	l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, err
	}
	defer l.Close()
	listener, err := l.File()
	if err != nil {
		return nil, err
	}
	defer listener.Close()
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self, "reference", logReference, path)
	cmd.Stderr, cmd.ExtraFiles = os.Stderr, []*os.File{listener}
	_, err = startChild(cmd)
	return &syncedFS{RawFileSystem: below, log: l.Addr().String(), idle: make(chan net.Conn, 64), dirty: map[uint64]bool{}}, err
}

// serveLog commits the records of a syncedFS.
func serveLog(path string) error {
	l, err := net.FileListener(os.NewFile(3, "listener"))
	if err != nil {
		return err
	}
	log, err := os.Create(path)
	if err != nil {
		return err
	}
	_, err = log.Write(make([]byte, syncedLogSize))
	if err = errors.Join(err, log.Sync()); err != nil {
		return err
	}
	var records atomic.Int64
	for {
		conn, err := l.Accept()
		if err != nil {
			return err
		}
		go func() {
			defer conn.Close() // which fails the call
			for record, err := make([]byte, syncedRecordSize), error(nil); err == nil; {
				if _, err = io.ReadFull(conn, record); err == nil {
					_, err = log.WriteAt(record, records.Add(syncedRecordSize)%syncedLogSize)
				}
				if err == nil {
					err = unix.Fdatasync(int(log.Fd()))
				}
				if err == nil {
					_, err = conn.Write(record[:1])
				}
			}
		}()
	}
}

// commit makes a call durable if it has succeeded.
func (s *syncedFS) commit(status fuse.Status) fuse.Status {
	if status.Ok() && s.exchange() != nil {
		return fuse.EIO
	}
	return status
}

// exchange sends one record, and waits for the reply.
func (s *syncedFS) exchange() (err error) {
	var conn net.Conn
	select {
	case conn = <-s.idle:
	default:
		if conn, err = net.Dial("tcp", s.log); err != nil {
			return err
		}
	}
	var record [syncedRecordSize]byte
	if _, err = conn.Write(record[:]); err == nil {
		_, err = io.ReadFull(conn, record[:1])
	}
	if err != nil {
		return errors.Join(err, conn.Close())
	}
	select {
	case s.idle <- conn:
		return nil
	default:
		return conn.Close()
	}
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
