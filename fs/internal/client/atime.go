package client

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/op"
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
	off, strict bool
	ops         *op.Runner
	send        func(context.Context, []api.Access) error
	log         *slog.Logger

	sending chan struct{} // semaphore: held while a batch is in flight

	mu      sync.Mutex // guards the fields below
	pending map[object.InodeID]api.Access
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
	if a.off || n.ID == object.RootInode {
		return
	}
	now := time.Now().UnixNano()
	seen := a.overlay(n).Atime
	if !a.strict && seen > n.Mtime && seen > n.Ctime && now-seen < int64(relatimeAge) {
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

// run sends batches until the client ends.
func (a *atimeBatcher) run() {
	tick := time.NewTicker(atimeDelay)
	defer tick.Stop()
	for {
		select {
		case <-a.ops.Context.Done():
			return
		case <-tick.C:
			a.flush(a.ops.Timeout)
		}
	}
}

// flush sends the pending updates within limit. Those that fail stay pending.
func (a *atimeBatcher) flush(limit time.Duration) {
	ctx, cancel := context.WithTimeout(a.ops.Context, limit)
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
		if err := a.send(ctx, batch); err != nil {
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

// markSent records that the cluster has an update.
func (a *atimeBatcher) markSent(r api.Access) {
	ino := object.InodeID(r.Inode)
	a.mu.Lock()
	defer a.mu.Unlock()
	if at, ok := a.pending[ino]; at == r {
		delete(a.pending, ino)
	} else if ok && at.Was == r.Was { // read again meanwhile
		at.Was = r.At
		a.pending[ino] = at
	}
}

// sendAtimes stores access times, and applies them to what is cached.
func (c *Client) sendAtimes(ctx context.Context, reads []api.Access) error {
	if err := c.Pipeline.Accessed(ctx, reads); err != nil {
		return err
	}
	for _, r := range reads {
		if fl := c.Files.Get(object.InodeID(r.Inode)); fl != nil {
			fl.NoteAccess(r)
		} else {
			c.Cache.Drop(object.InodeID(r.Inode))
		}
	}
	return nil
}
