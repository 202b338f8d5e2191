package kernel

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// With FUSE_AUTO_INVAL_DATA the kernel revalidates a file's attributes when it is read, and drops
// all its pages when the mtime has changed, which includes every local write. A mount that gets
// events turns that off, and drops pages only for the versions of other clients.

const (
	// eventWait is how long a lock waits for the event that proves the pages valid.
	eventWait = 20 * time.Millisecond
	// pollInterval is the pause between checks of the open files while events are late, and the
	// time limit of one check.
	pollInterval = metacache.ShortTTL / 2
	// maxPolls bounds the concurrent requests of such a check.
	maxPolls = 16
)

// awaitProof waits briefly if only an event is missing to prove that the pages are of n's version.
func (k *Kernel) awaitProof(ctx context.Context, n *object.Inode) {
	for until := time.Now().Add(eventWait); k.Cache.StreamCurrent.Load() && k.Inodes.AwaitsEvent(n.ID, n.Version); {
		if time.Now().After(until) || wait.Sleep(ctx, eventWait/100) != nil {
			return
		}
	}
}

// beforeVersion precedes a reply with an open file's attributes, and reports whether it dropped the
// pages. A program that sees another client's mtime must then read its data, even if the event is
// late. If the file may have shrunk, the kernel drops the pages itself.
func (k *Kernel) beforeVersion(fl *File, n *object.Inode) bool {
	if !k.TracksPages || fl.stuck.Load() || k.Events.IsOwnVersion(n) || k.table.mayShrink(n) || !k.Inodes.IsNewVersion(n) {
		return false
	}
	ctx, cancel := context.WithTimeout(k.ctx, dropTimeout)
	defer cancel()
	_ = k.refresh(ctx, fl, n, true) // continues in the background after a timeout
	return true
}

// runPolls checks the versions of open files whenever events are late or absent.
func (k *Kernel) runPolls() {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for k.TracksPages {
		select {
		case <-k.ctx.Done():
			return
		case <-k.stalled:
		case <-tick.C:
		}
		if !k.Cache.StreamCurrent.Load() {
			k.dropUnverified(k.pollFiles())
		}
	}
}

// pollFiles drops the pages of the open files that have changed, and returns the files that it
// could not check.
func (k *Kernel) pollFiles() (unverified []*File) {
	ctx, cancel := context.WithTimeout(k.ctx, pollInterval)
	defer cancel()
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(maxPolls)
	for _, fl := range k.table.files() {
		g.Go(func() error {
			if k.Poll(ctx, fl.File) != nil {
				mu.Lock()
				defer mu.Unlock()
				unverified = append(unverified, fl)
			}
			return nil
		})
	}
	_ = g.Wait() // no goroutine returns an error
	return unverified
}

// dropUnverified drops pages while the cluster is unreachable, so that reads wait or fail instead
// of returning old data. It spares mapped files, whose programs would die of SIGBUS, and files with
// a read in flight, whose page lock would block the notification.
func (k *Kernel) dropUnverified(files []*File) {
	files = slices.DeleteFunc(files, func(fl *File) bool { return fl.stuck.Load() || !fl.pages.mayDrop() })
	if len(files) == 0 || k.ctx.Err() != nil {
		return
	}
	mapped := procfs.MappedInodes()
	for _, fl := range files {
		switch {
		case mapped[fl.ID]:
		case k.table.quietFor(fl.ID) > 0: // it would void the reply that has the file's size
			k.dropPages(fl.ID)
		default:
			fl.pages.noteDropped()
			k.noteDropped(fl)
			ctx, cancel := context.WithTimeout(k.ctx, pollInterval)
			_ = awaitKernel(ctx, fl, func() { k.send(invalidation{ino: fl.ID, pages: true}) }) // or in the background
			cancel()
		}
	}
}

// noteDropped precedes an invalidation of a file's pages, after which the kernel requests no
// attributes.
func (k *Kernel) noteDropped(fl *File) {
	if k.TracksPages {
		fl.NoteDropped()
	}
}
