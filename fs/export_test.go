package fs

import (
	"context"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// WriteMemory tells the bytes of unflushed writes now, and the most there were.
func WriteMemory(s *Server) (used, peak int64) { return s.fs.writeback.memory.Stats() }

// CacheHas tells whether the cache directory has all of a file's version.
func CacheHas(s *Server, n *object.Inode) bool {
	return s.fs.reader.disk.Read(contentOf(n), 0, make([]byte, n.Size)) == int(n.Size)
}

// Hidden tells how many entries no path could name.
func Hidden(s *Server) int64 { return s.fs.dirs.hidden.Load() }

// Writers tells how many handles are open that may write.
func Writers(s *Server) (n int) {
	for _, fl := range s.fs.files.all() {
		fl.mu.Lock()
		n += fl.writers
		fl.mu.Unlock()
	}
	return n
}

// MapsDirect tells whether the kernel maps files that are open past its pages.
func MapsDirect(s *Server) bool { return s.fs.mapsDirect }

// Settling tells how many files a change waits in for appends to be sent.
func Draining(s *Server) (n int) {
	for _, fl := range s.fs.files.all() {
		fl.mu.Lock()
		if fl.draining != nil {
			n++
		}
		fl.mu.Unlock()
	}
	return n
}

// Flush sends what the file has, as a stat does: whatever comes of it is told nobody.
func Flush(s *Server, ino object.InodeID) {
	_ = s.fs.writeback.flush(context.Background(), s.fs.files.get(ino))
}

// Handles tells how many files and directories are open.
func Handles(s *Server) int {
	s.fs.handles.mu.Lock()
	defer s.fs.handles.mu.Unlock()
	return len(s.fs.handles.m)
}

// Told tells whether the kernel was told everything that is queued for it.
func InvalidationsSent(s *Server) bool {
	s.fs.inval.mu.Lock()
	defer s.fs.inval.mu.Unlock()
	return len(s.fs.inval.queue) == 0 && s.fs.inval.busy == nil
}

// Lasts tells whether the kernel is told to believe things for CacheTTL.
func UsesFullTTL(s *Server) bool { return s.fs.cache.TTL() == s.fs.opts.CacheTTL }

// Spill gets all dirty bytes out of memory, as when that is short, and waits until that was tried.
func Spill(s *Server) {
	for _, fl := range s.fs.files.all() {
		fl.mu.Lock()
		if fl.inFlight == nil && fl.dirty.Bytes > 0 {
			s.fs.writeback.spill(fl, true)
		}
		job := fl.inFlight
		fl.mu.Unlock()
		if job != nil {
			<-job.done
		}
	}
}

// Prunes reports whether the kernel forgets inodes when it is asked to, and Inodes how many it
// knows.
func Prunes(s *Server) bool { return s.fuse.KernelSettings().SupportsNotify(fuse.NOTIFY_PRUNE) }
func Inodes(s *Server) int  { return s.fs.nodes.Len() }

func (wb *writeback) change(fl *file, do func(l *dirty.Layer, now int64)) *object.Inode {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return wb.changeLocked(fl, do)
}

// Impatient lets processes that are ending go soon.
func ShortExitTimeout(o *Options) { o.exitTimeout = time.Second }
