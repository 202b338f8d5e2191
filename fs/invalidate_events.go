package fs

import (
	"context"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/icache"
	"github.com/skshohagmiah/bucketdb/internal/escape"
	"github.com/skshohagmiah/bucketdb/internal/wait"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// listen follows the event stream, and reconnects when it breaks.
func (iv *invalidator) listen() {
	for iv.ctx.Err() == nil {
		err, delay := iv.follow(), reconnectDelay
		if err != nil && iv.ctx.Err() == nil {
			iv.log.Debug("the event stream broke; names and attributes expire by TTL until it reconnects", "error", err)
		}
		if iv.namesOnly && object.IsKind(err, object.KindPermission) {
			delay = refusedDelay
		}
		_ = wait.Sleep(iv.ctx, delay) // the loop checks ctx
	}
}

func (iv *invalidator) follow() error {
	stream, err := iv.backend.Events(iv.ctx)
	if err != nil {
		return err
	}
	defer stream.Close()
	iv.listening.Store(true)
	defer iv.listening.Store(false)
	if iv.namesOnly {
		return iv.followNames(stream)
	}
	iv.cache.StreamOpen.Store(true)
	defer iv.cache.StreamOpen.Store(false)
	silent := time.AfterFunc(icache.ShortTTL, iv.streamStalled)
	defer func() { silent.Stop(); iv.streamStalled() }()
	iv.handleGap() // changes before the stream began are unknown
	iv.begun.Store(true)
	iv.cache.StreamCurrent.Store(true)
	for behind := false; ; {
		e, err := stream.Next()
		if err != nil {
			return err
		}
		if e.Kind == api.EventHeartbeat {
			behind = e.Behind
		}
		if silent.Reset(icache.ShortTTL); behind {
			iv.streamStalled()
		} else {
			iv.cache.StreamCurrent.Store(true)
		}
		iv.handleEvent(e)
	}
}

// followNames drops the names that other clients change. Such a stream omits other changes, so the
// mount relies on its TTL as if it had none.
func (iv *invalidator) followNames(stream EventStream) error {
	iv.forgetAnnounced()
	for {
		switch e, err := stream.Next(); {
		case err != nil:
			return err
		case e.Kind == api.EventEntry:
			iv.handleEvent(e)
		case e.Kind == api.EventGap:
			iv.forgetAnnounced()
		}
	}
}

// forgetAnnounced stops expecting the events of local changes, which may be lost.
func (iv *invalidator) forgetAnnounced() {
	iv.mu.Lock()
	defer iv.mu.Unlock()
	clear(iv.announced)
}

// handleGap invalidates the pages and attributes of open files after events were lost. Other
// content is revalidated at open; other names and attributes expire within a second, or are
// recalled.
func (iv *invalidator) handleGap() {
	iv.invalidateAll()
	iv.forgetAnnounced()
	iv.nodes.NoteGap()
	for _, fl := range iv.files.all() {
		iv.distrustPages(fl.ino)
	}
}

// handleEvent processes one event.
func (iv *invalidator) handleEvent(e api.Event) {
	ino, dir := object.InodeID(e.Inode), object.InodeID(e.Dir)
	own := iv.isOwn(logEntry{e.Partition, e.Index})
	found := false // the kernel already has the name, and dropping it would break getcwd
	if e.Kind == api.EventEntry {
		found = ino != 0 && iv.nodes.HasDentry(ino, dir, string(e.Name))
		own = iv.consume(nameChange{dir, string(e.Name), ino == 0}) || own
	}
	survive := e.Kind == api.EventInode && iv.pagesSurvive(e) // local events count too
	switch {
	case e.Kind == api.EventGap:
		iv.handleGap()
	case e.Kind == api.EventHeartbeat || own:
	case e.Kind == api.EventEntry && iv.kernelMayCache(dir):
		iv.cache.InvalidateDir(dir, icache.Listings)
		if legalName(string(e.Name)) && !found {
			iv.dropEntry(invalidation{ino: dir, name: string(e.Name)}, object.InodeID(e.Removed), object.InodeID(e.Unlinked))
		}
		for _, isDir := range []bool{false, true} {
			if alias := escape.Alias(string(e.Name), isDir); iv.nodes.HasName(icache.Dentry{Dir: dir, Name: alias}) {
				iv.enqueue(invalidation{ino: dir, name: alias}, always)
			}
		}
		iv.enqueue(invalidation{ino: dir}, e.Index)
	case e.Kind == api.EventInode:
		iv.cache.NoteChange(ino, e.Index) // the inode's first response may be in flight
		if !iv.kernelMayCache(ino) {
			return
		}
		if survive {
			iv.enqueue(invalidation{ino: ino}, e.Index) // attributes only
			return
		}
		if e.Index > iv.nodes.KernelChange(ino) {
			iv.nodes.AdvancePages(ino, 0, 0)
		}
		iv.enqueue(invalidation{ino: ino, pages: true}, e.Index)
	}
}

// dropEntry invalidates a name, as a deletion if the file has no other name. removed is known to
// have none. For unlinked, it first checks briefly with the cluster, because the kernel finds the
// file through this name.
func (iv *invalidator) dropEntry(n invalidation, removed, unlinked object.InodeID) {
	// For an open file the kernel would wait for the inode lock, and would not notify inotify
	// before the last close anyway.
	watched := func(ino object.InodeID) bool { return iv.kernelMayCache(ino) && iv.files.get(ino) == nil }
	if watched(removed) {
		n.removed = removed
	}
	if !watched(unlinked) || !iv.linkChecks.TryAcquire(1) {
		iv.enqueue(n, always)
		return
	}
	go func() {
		defer iv.linkChecks.Release(1)
		ctx, cancel := context.WithTimeout(iv.ctx, unlinkWait)
		defer cancel()
		for {
			i, err := iv.backend.GetAttr(ctx, unlinked)
			if (isGone(err) || err == nil && i.Nlink == 0) && watched(unlinked) {
				n.removed = unlinked
			}
			// The one link may still be this name.
			if err != nil || i.Nlink != 1 && !i.IsDir() || n.removed != 0 || wait.Sleep(ctx, unlinkWait/10) != nil {
				break
			}
		}
		iv.enqueue(n, always)
	}()
}

// kernelMayCache reports whether the kernel may have anything cached for the inode.
func (c *core) kernelMayCache(ino object.InodeID) bool { return ino == c.root || c.nodes.Has(ino) }
