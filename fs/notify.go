package fs

import (
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/skshohagmiah/bucketdb/fs/internal/events"
	"github.com/skshohagmiah/bucketdb/fs/internal/inodes"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/kernel"
	"github.com/skshohagmiah/bucketdb/fs/internal/notify"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// indexedNameBytes is the approximate memory of a name in the replayer's index, which gets a
// sixteenth of MemoryBytes.
const indexedNameBytes = 256

// withNotify returns inner and no Replayer, unless the mount has Options.Notify or breaks leases.
func withNotify(f *filesystem, inner fuse.RawFileSystem) (fuse.RawFileSystem, *notify.Replayer) {
	if !f.opts.Notify && !f.breaksLeases() {
		return inner, nil
	}
	dir, _ := filepath.Abs(f.opts.Dir) // after an error, Start fails
	mount := &notifyMount{inodes: f.client.Inodes, events: f.client.Events, kernel: f.kernel}
	r := notify.New(notify.Options{Dir: dir, Root: f.client.Root.ID, Cluster: f.client.Reader(), Mount: mount, Begin: f.client.Ops.Begin,
		Inotify: f.opts.Notify, Leases: f.breaksLeases(), ReadOnly: f.opts.ReadOnly,
		MaxNames: int(f.opts.MemoryBytes / 16 / indexedNameBytes), Log: f.kernel.Log, Metrics: f.client.Metrics.Registry,
		OnThread: func(id uint32) {
			f.journal.Put(new(journal.Record), &journal.Replayer{Process: os.Getpid(), Thread: int(id)})
		}})
	f.client.Events.Observe = r.Observe
	if f.opts.Notify { // breaking a lease takes no inode's lock
		f.kernel.Gate, f.client.Pipeline.BeginRevision = &kernel.Gate{}, r.BeginRevision
	}
	guard := &replayGuard{RawFileSystem: inner, f: f, replayer: r}
	guard.issued.Store(rand.Uint64()) // the kernel may still have a predecessor's
	return guard, r
}

// startNotify returns once every later change is reported, or else its loss.
func startNotify(ctx context.Context, r *notify.Replayer, stream *events.Follower) error {
	select {
	case <-stream.Attempted():
		return r.Start()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// notifyMount implements notify.Mount.
type notifyMount struct {
	inodes *inodes.Table
	events *events.Follower
	kernel *kernel.Kernel
}

func (m *notifyMount) Has(ino object.InodeID) bool              { return m.inodes.Has(ino) }
func (m *notifyMount) NamesOf(ino object.InodeID) []object.Spot { return m.kernel.NamesOf(ino) }
func (m *notifyMount) IsWriting(ino object.InodeID) bool        { return m.inodes.IsWriting(ino) }
func (m *notifyMount) IsSettled() bool                          { return m.events.IsIdle() && m.kernel.IsIdle() }
func (m *notifyMount) Evict(ino object.InodeID) bool            { return m.kernel.Evict(ino) }
func (m *notifyMount) Exclude(inos ...object.InodeID) func()    { return m.kernel.Gate.Exclude(inos...) }

func (m *notifyMount) IsOpen(ino object.InodeID) bool { return m.kernel.IsOpen(ino) }

func (m *notifyMount) OpenFiles() []object.InodeID { return m.kernel.OpenFiles() }

func (m *notifyMount) IsOwn(p object.PartitionID, index uint64) bool {
	return m.events.IsOwnEntry(p, index)
}

func (m *notifyMount) HasDir(ino object.InodeID) bool {
	n := m.inodes.LastAttr(ino)
	return n != nil && n.IsDir() || ino == m.kernel.Root
}

func (m *notifyMount) Dirs() []object.InodeID {
	return slices.DeleteFunc(m.inodes.All(), func(ino object.InodeID) bool { return !m.HasDir(ino) })
}

func (m *notifyMount) Expire(ctx context.Context, at object.Spot) {
	_ = m.kernel.ExpireMissing(ctx, at) // the call that follows is refused if the name is still cached
}
