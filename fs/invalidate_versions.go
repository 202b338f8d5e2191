package fs

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// With FUSE_AUTO_INVAL_DATA the kernel revalidates a file's attributes when it is read, and drops
// all its pages when the mtime has changed, which includes every local write. A mount that gets
// events turns that off, and drops pages only for the versions of other clients.

const (
	// responseWait is how long an event waits for a local write's response to claim its version.
	responseWait = 300 * time.Millisecond
	// eventWait is how long a lock waits for the event that proves the pages valid.
	eventWait = 20 * time.Millisecond
	// pollInterval is the pause between checks of the open files while events are late, and the
	// time limit of one check.
	pollInterval = icache.ShortTTL / 2
	// maxPolls bounds the concurrent requests of such a check.
	maxPolls = 16
)

// tracksPages reports whether the mount, and not the kernel, decides when cached pages are stale.
// That needs events, and a TTL that allows for the time it takes to notice their absence.
func tracksPages(o Options, user api.Login) bool {
	return o.CacheTTL >= icache.ShortTTL && !o.DirectIO && !getsOnlyNames(user)
}

// beginWrite precedes requests that change an open file's content, whose events may overtake their
// responses. Call end after noteWritten.
func (iv *invalidator) beginWrite(ino object.InodeID) (end func()) {
	iv.nodes.BeginWrite(ino)
	return func() {
		if iv.nodes.EndWrite(ino) {
			iv.dropPages(ino)
		}
	}
}

// noteWritten records the response to a local change that the page cache reflects. previous is the
// version that it replaced, or 0 if that is unknown.
func (iv *invalidator) noteWritten(n *object.Inode, previous uint64) {
	iv.noteOwn(n)
	if n.Version == n.Change { // otherwise only attributes changed
		iv.nodes.NoteLocalVersion(n.ID, previous, n.Version)
	}
}

// pagesSurvive reports whether an inode's event leaves its pages in place, at least for now.
func (iv *invalidator) pagesSurvive(e api.Event) bool {
	ino := object.InodeID(e.Inode)
	if e.Version != e.Index { // only attributes changed
		return e.Version <= iv.nodes.PageVersion(ino)
	}
	origin := iv.nodes.NoteVersionEvent(ino, e.Version)
	if origin == icache.Undecided {
		time.AfterFunc(time.Duration(iv.responseWait.Load()), func() {
			if iv.nodes.Decide(ino, e.Version) {
				iv.dropPages(ino)
			}
		})
	}
	return origin != icache.Remote
}

// awaitProof waits briefly if only an event is missing to prove that the pages are of n's version.
func (iv *invalidator) awaitProof(ctx context.Context, n *object.Inode) {
	for until := time.Now().Add(eventWait); iv.cache.StreamCurrent.Load() && iv.nodes.AwaitsEvent(n.ID, n.Version); {
		if time.Now().After(until) || wait.Sleep(ctx, eventWait/100) != nil {
			return
		}
	}
}

// distrustPages drops a file's pages, and makes the next open and lock drop them too.
func (iv *invalidator) distrustPages(ino object.InodeID) {
	iv.nodes.AdvancePages(ino, 0, 0)
	iv.dropPages(ino)
}

// beforeVersion precedes a reply with an open file's attributes, and reports whether it dropped the
// pages. A program that sees another client's mtime must then read its data, even if the event is
// late.
func (iv *invalidator) beforeVersion(fl *file, n *object.Inode) bool {
	if !iv.tracksPages || iv.opts.Debug || fl.stuck.Load() || iv.isOwn(logEntry{n.ID.Partition(), n.Version}) || !iv.nodes.IsNewVersion(n) {
		return false
	}
	ctx, cancel := context.WithTimeout(iv.ctx, dropTimeout)
	defer cancel()
	_ = iv.refresh(ctx, fl, n, true) // continues in the background after a timeout
	return true
}

// runPolls checks the versions of open files whenever events are late or absent.
func (iv *invalidator) runPolls() {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for iv.tracksPages {
		select {
		case <-iv.ctx.Done():
			return
		case <-iv.stalled:
		case <-tick.C:
		}
		if !iv.cache.StreamCurrent.Load() {
			iv.dropUnverified(iv.pollFiles())
		}
	}
}

// pollFiles drops the pages of the open files that have changed, and returns the files that it
// could not check.
func (iv *invalidator) pollFiles() (unverified []*file) {
	ctx, cancel := context.WithTimeout(iv.ctx, pollInterval)
	defer cancel()
	var mu sync.Mutex
	var g errgroup.Group
	g.SetLimit(maxPolls)
	for _, fl := range iv.files.all() {
		g.Go(func() error {
			if iv.pollFile(ctx, fl) != nil {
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

func (iv *invalidator) pollFile(ctx context.Context, fl *file) error {
	n, err := iv.backend.GetAttr(ctx, fl.ino)
	if err != nil || n.Version <= iv.nodes.PageVersion(fl.ino) {
		return err
	}
	fl.mu.Lock()
	fl.update(n)
	fl.mu.Unlock()
	if fl.polled.Swap(n.Version) != n.Version {
		iv.cache.NoteChange(fl.ino, n.Change)
		iv.distrustPages(fl.ino)
	}
	return nil
}

// dropUnverified drops pages while the cluster is unreachable, so that reads wait or fail instead
// of returning old data. It spares mapped files, whose programs would die of SIGBUS, and files with
// a read in flight, whose page lock would block the notification.
func (iv *invalidator) dropUnverified(files []*file) {
	files = slices.DeleteFunc(files, func(fl *file) bool { return fl.stuck.Load() || !fl.pages.mayDrop() })
	if len(files) == 0 || iv.ctx.Err() != nil {
		return
	}
	mapped := procfs.MappedInodes()
	for _, fl := range files {
		if !mapped[fl.ino] {
			fl.pages.noteDropped()
			fl.drops.Add(1)
			ctx, cancel := context.WithTimeout(iv.ctx, pollInterval)
			_ = awaitKernel(ctx, fl, func() { iv.send(invalidation{ino: fl.ino, pages: true}) }) // or in the background
			cancel()
		}
	}
}
