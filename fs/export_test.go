package fs

import (
	"context"
	"maps"
	"slices"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/blocks"
	"github.com/skshohagmiah/bucketdb/fs/internal/events"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// WriteMemory returns the current and peak bytes of unflushed writes.
func WriteMemory(s *Server) (used, peak int64) { return s.fs.client.Files.Memory() }

// CacheHas reports whether the disk cache has all of a file's version.
func CacheHas(s *Server, n *object.Inode) bool {
	return s.fs.disk.Read(blocks.Key(n), 0, make([]byte, n.Size)) == int(n.Size)
}

// MapsDirect reports whether the kernel can map direct I/O files.
func MapsDirect(s *Server) bool { return s.fs.mapsDirect() }

// Lacks reports whether the mount does without a feature of the kernel.
func Lacks(s *Server, f kernel.Features) bool { return s.fs.kernel.Lacks(f) }

// Flush flushes a file and ignores the result, as stat does.
func Flush(s *Server, ino object.InodeID) {
	_ = s.fs.client.Writer.Await(context.Background(), s.fs.client.Files.Get(ino))
}

// UsesFullTTL reports whether replies carry the configured TTL.
func UsesFullTTL(s *Server) bool { return s.fs.client.Cache.TTL() == s.fs.opts.CacheTTL }

// Prunes reports whether the kernel forgets inodes when it is asked to, and Inodes how many it
// knows.
func Prunes(s *Server) bool { return !s.fs.kernel.Lacks(kernel.Prune) }

func Inodes(s *Server) int { return s.fs.client.Inodes.Len() }

// ShortExitTimeout releases exiting processes after one second.
func ShortExitTimeout(o *Options) { o.exitTimeout = time.Second }

// WithoutRecalls keeps a stall of the event stream from invalidating all that the kernel has cached.
func WithoutRecalls(s *Server) { s.fs.kernel.NoRecalls.Store(true) }

// WithoutExpiry treats the kernel as one before Linux 6.5.
func WithoutExpiry(o *Options) { o.masked |= kernel.ExpireNames }

// Without treats the kernel as one that lacks some features.
func Without(masked kernel.Features) func(*Options) { return func(o *Options) { o.masked |= masked } }

// KernelExpires reports whether the kernel can expire names, and CanExpire whether the mount uses
// that.
func KernelExpires(s *Server) bool {
	return kernel.Missing(s.fs.conn.Kernel())&kernel.ExpireNames == 0
}

func CanExpire(s *Server) bool { return s.fs.kernel.CanExpire() }

// ExpireName makes the kernel look a name up again.
func ExpireName(s *Server, dir object.InodeID, name string) {
	s.fs.kernel.ExpireName(object.Spot{Dir: dir, Name: name})
}

// Hidden counts the entries that no path could name.
func Hidden(s *Server) int64 {
	families, _ := s.Metrics().Gather()
	for _, f := range families {
		if f.GetName() == "bucketdb_mount_hidden_names_total" {
			return int64(f.GetMetric()[0].GetCounter().GetValue())
		}
	}
	return -1
}

// Writers counts the writable handles.
func Writers(s *Server) (n int) {
	for _, fl := range s.fs.client.Files.All() {
		n += fl.State().Writers
	}
	return n
}

// Draining counts the files in which a change waits for appends to be sent.
func Draining(s *Server) (n int) {
	for _, fl := range s.fs.client.Files.All() {
		if fl.State().Draining {
			n++
		}
	}
	return n
}

// Handles counts the open files and directories.
func Handles(s *Server) int { return s.fs.handles.len() }

// InvalidateAttrs queues an invalidation of an inode's attributes.
func InvalidateAttrs(s *Server, ino object.InodeID) {
	s.fs.kernel.InvalidateInode(ino, false, events.Always)
}

// SizeWait is how long queued invalidations wait for the kernel to request a new size.
const SizeWait = kernel.SizeWait

// InvalidationsSent reports whether the invalidation queue is drained.
func InvalidationsSent(s *Server) bool { return s.fs.kernel.IsIdle() }

// Spill spills all dirty data, as under memory pressure, and waits for the attempt.
func Spill(s *Server) { s.fs.client.Writer.Spill() }

// AwaitResponsesForever lets events wait for the responses of local writes, however slow the test.
func AwaitResponsesForever(o *Options) { o.responseWait = time.Hour }

// EvictAll asks the kernel to forget every inode that is not in use.
func EvictAll(s *Server) { _ = s.fs.conn.Prune(s.fs.client.Inodes.Excess(0, pruneBatch)) }

// PauseReplay keeps the changes of other clients queued.
func PauseReplay(s *Server) (resume func()) { return s.replayer.Pause() }

// WithExpiredTokens treats every outage as so long that the cluster may have forgotten an append.
func WithExpiredTokens(o *Options) { o.tokenLife = time.Nanosecond }

// OpenFiles counts the files that are open or have unsent changes.
func OpenFiles(s *Server) int { return len(s.fs.client.Files.All()) }

// ExportWarningsOf is Options.ExportWarnings for another /proc.
var ExportWarningsOf = Options.exportWarnings

// LookUpHandle sends what the kernel does for the handle of an inode that it lacks.
func LookUpHandle(s *Server, ino object.InodeID) syscall.Errno {
	return syscall.Errno(s.fs.Lookup(nil, &fuse.InHeader{NodeId: uint64(ino)}, ".", new(fuse.EntryOut)))
}

// StatRootAs sends the GETATTR of a thread for the root.
func StatRootAs(s *Server, thread int) syscall.Errno {
	in := &fuse.GetAttrIn{InHeader: fuse.InHeader{NodeId: fuse.FUSE_ROOT_ID, Caller: fuse.Caller{Pid: uint32(thread)}}}
	return syscall.Errno(s.fs.GetAttr(nil, in, new(fuse.AttrOut)))
}

// AwaitLockAs sends the SETLKW of a thread for the file that was opened last.
func AwaitLockAs(s *Server, thread int, cancel <-chan struct{}) syscall.Errno {
	s.fs.handles.mu.Lock()
	in := &fuse.LkIn{Fh: slices.Max(slices.Collect(maps.Keys(s.fs.handles.m))), Owner: 1, Lk: fuse.FileLock{Typ: syscall.F_WRLCK}}
	s.fs.handles.mu.Unlock()
	in.Pid = uint32(thread)
	return syscall.Errno(s.fs.SetLkw(cancel, in))
}
