package fs

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

const (
	// atimeDelay is how long access times are batched before they are sent.
	atimeDelay = 5 * time.Second
	// maxAtimes bounds the batch. A file read beyond it keeps its atime until its next read.
	maxAtimes = 10_000
	// atimeShutdownWait bounds how long an unmount waits for the last batch.
	atimeShutdownWait = 2 * time.Second
	// relatimeAge is the age at which a read updates an atime unconditionally.
	relatimeAge = 24 * time.Hour
)

// atimeBatcher implements relatime: a read updates an atime that is not newer than the last change,
// or is a day old. Updates are sent in batches and lost in a crash. It is safe for concurrent use.
type atimeBatcher struct {
	*core

	sending chan struct{} // semaphore: held while a batch is in flight

	mu      sync.Mutex // guards the fields below
	pending map[object.InodeID]api.Access
}

func newAtimeBatcher(c *core) *atimeBatcher {
	return &atimeBatcher{core: c, sending: make(chan struct{}, 1), pending: map[object.InodeID]api.Access{}}
}

// overlay returns n with its pending atime applied. It does not modify n.
func (a *atimeBatcher) overlay(n *object.Inode) *object.Inode {
	a.mu.Lock()
	defer a.mu.Unlock()
	at, ok := a.pending[n.ID]
	if !ok || at.Was != n.Atime {
		return n
	}
	read := *n
	read.Atime = at.At
	return &read
}

// noteRead records a read of the inode's content.
func (a *atimeBatcher) noteRead(n *object.Inode) {
	if a.opts.ReadOnly || a.opts.NoAtime || n.ID == object.RootInode {
		return
	}
	now := time.Now().UnixNano()
	seen := a.overlay(n).Atime
	if !a.opts.StrictAtime && seen > n.Mtime && seen > n.Ctime && now-seen < int64(relatimeAge) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if at, ok := a.pending[n.ID]; ok && at.At == n.Atime { // n already has the overlay
		at.At = now
		a.pending[n.ID] = at
	} else if ok || len(a.pending) < maxAtimes {
		a.pending[n.ID] = api.Access{Inode: api.ID(n.ID), Was: n.Atime, At: now}
	}
}

// forget drops the pending update of an inode whose atime is about to be set, so that a program can
// read a file and then restore its atime.
func (a *atimeBatcher) forget(ctx context.Context, ino object.InodeID) error {
	a.mu.Lock()
	_, ok := a.pending[ino]
	a.mu.Unlock()
	if !ok {
		return nil
	}
	select {
	case a.sending <- struct{}{}:
		defer func() { <-a.sending }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.pending, ino)
	return nil
}

// run sends batches until the mount ends.
func (a *atimeBatcher) run() {
	tick := time.NewTicker(atimeDelay)
	defer tick.Stop()
	for {
		select {
		case <-a.ctx.Done():
			return
		case <-tick.C:
			a.flush(a.opts.OpTimeout)
		}
	}
}

// flush sends the pending updates within limit. Those that fail stay pending.
func (a *atimeBatcher) flush(limit time.Duration) {
	ctx, cancel := context.WithTimeout(a.ctx, limit)
	defer cancel()
	select {
	case a.sending <- struct{}{}:
		defer func() { <-a.sending }()
	case <-ctx.Done():
		return
	}
	a.mu.Lock()
	sent := maps.Clone(a.pending)
	a.mu.Unlock()
	for batch := range slices.Chunk(slices.Collect(maps.Values(sent)), api.MaxAccesses) {
		if err := a.backend.Accessed(ctx, batch); err != nil {
			if !errors.Is(err, context.Canceled) {
				a.log.Warn("cannot send access times; will retry", "files", len(sent), "error", err)
			}
			return
		}
		for _, r := range batch {
			a.markSent(r)
		}
	}
}

// markSent records that the cluster has an update, and applies it to the open file.
func (a *atimeBatcher) markSent(r api.Access) {
	ino := object.InodeID(r.Inode)
	if fl := a.files.get(ino); fl != nil {
		fl.mu.Lock()
		if fl.base.Atime == r.Was {
			n := *fl.base
			n.Atime = r.At
			fl.base = &n
		}
		fl.mu.Unlock()
	} else {
		a.cache.InvalidateDir(ino)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if at, ok := a.pending[ino]; at == r {
		delete(a.pending, ino)
	} else if ok && at.Was == r.Was { // read again meanwhile
		at.Was = r.At
		a.pending[ino] = at
	}
}

// noteListed is noteRead for a directory, using the times last given to the kernel.
func (a *atimeBatcher) noteListed(dir object.InodeID) {
	if at := a.nodes.LastAttr(dir); at != nil && !a.opts.NoDirAtime {
		a.noteRead(&object.Inode{ID: dir, Atime: *joinTime(at.Atime, at.Atimensec), Mtime: *joinTime(at.Mtime, at.Mtimensec), Ctime: *joinTime(at.Ctime, at.Ctimensec)})
	}
}
