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
	// atimeDelay is how long what was read is gathered before the cluster hears of it.
	atimeDelay = 5 * time.Second
	// maxAtimes bounds what is gathered; what is read beyond it keeps its atime until it is read again.
	maxAtimes = 10_000
	// atimeLast bounds what an unmount waits for the last of them.
	atimeLast = 2 * time.Second
	// atimeAge is how old an atime gets before a read raises it in any case.
	atimeAge = 24 * time.Hour
)

// atimes are the times of last access as relatime has them: a read raises one that is not
// younger than the last change, or a day old. They are sent by the thousand, and lost in a
// crash. Safe for concurrent use; a file's lock is taken before this one's.
type atimes struct {
	f *filesystem

	sending chan struct{} // taken while some are on their way

	mu sync.Mutex // guards what follows
	m  map[object.InodeID]api.Access
}

func newAtimes(f *filesystem) *atimes {
	return &atimes{f: f, sending: make(chan struct{}, 1), m: map[object.InodeID]api.Access{}}
}

// over is the record with the time of an access that the cluster need not know yet. n is not changed.
func (a *atimes) over(n *object.Inode) *object.Inode {
	a.mu.Lock()
	defer a.mu.Unlock()
	at, ok := a.m[n.ID]
	if !ok || at.Was != n.Atime {
		return n
	}
	read := *n
	read.Atime = at.At
	return &read
}

// read notes that the content of an inode was read.
func (a *atimes) read(n *object.Inode) {
	if a.f.o.ReadOnly || a.f.o.NoAtime || n.ID == object.RootInode {
		return
	}
	now := time.Now().UnixNano()
	seen := a.over(n).Atime
	if !a.f.o.StrictAtime && seen > n.Mtime && seen > n.Ctime && now-seen < int64(atimeAge) {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if at, ok := a.m[n.ID]; ok && at.At == n.Atime { // n is as it was shown
		at.At = now
		a.m[n.ID] = at
	} else if ok || len(a.m) < maxAtimes {
		a.m[n.ID] = api.Access{Inode: api.ID(n.ID), Was: n.Atime, At: now}
	}
}

// forget drops what is known of an inode whose atime is about to be set: programs that
// read a file and set it back must find it as it was.
func (a *atimes) forget(ctx context.Context, ino object.InodeID) error {
	a.mu.Lock()
	_, ok := a.m[ino]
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
	delete(a.m, ino)
	return nil
}

// run sends them now and then, until the mount ends.
func (a *atimes) run() {
	tick := time.NewTicker(atimeDelay)
	defer tick.Stop()
	for {
		select {
		case <-a.f.ctx.Done():
			return
		case <-tick.C:
			a.flush(a.f.o.OpTimeout)
		}
	}
}

// flush sends what was gathered, for as long as limit. What cannot be sent now is sent later.
func (a *atimes) flush(limit time.Duration) {
	ctx, cancel := context.WithTimeout(a.f.ctx, limit)
	defer cancel()
	select {
	case a.sending <- struct{}{}:
		defer func() { <-a.sending }()
	case <-ctx.Done():
		return
	}
	a.mu.Lock()
	sent := maps.Clone(a.m)
	a.mu.Unlock()
	for batch := range slices.Chunk(slices.Collect(maps.Values(sent)), api.MaxAccesses) {
		if err := a.f.b.Accessed(ctx, batch); err != nil {
			if !errors.Is(err, context.Canceled) {
				a.f.log.Warn("the cluster does not hear when files were read; it is told again", "files", len(sent), "error", err)
			}
			return
		}
		for _, r := range batch {
			a.told(r)
		}
	}
}

// told notes that the cluster knows of a read, also for who has the file open.
func (a *atimes) told(r api.Access) {
	ino := object.InodeID(r.Inode)
	if fl := a.f.nodes.file(ino); fl != nil {
		fl.mu.Lock()
		if fl.base.Atime == r.Was {
			n := *fl.base
			n.Atime = r.At
			fl.base = &n
		}
		fl.mu.Unlock()
	} else {
		a.f.nodes.disturbed(ino)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if at, ok := a.m[ino]; at == r {
		delete(a.m, ino)
	} else if ok && at.Was == r.Was { // it was read again meanwhile
		at.Was = r.At
		a.m[ino] = at
	}
}

// listed is read for a directory, by the times that the kernel was told last.
func (a *atimes) listed(dir object.InodeID) {
	if at := a.f.nodes.lastSeen(dir); at != nil && !a.f.o.NoDirAtime {
		a.read(&object.Inode{ID: dir, Atime: *joinTime(at.Atime, at.Atimensec), Mtime: *joinTime(at.Mtime, at.Mtimensec), Ctime: *joinTime(at.Ctime, at.Ctimensec)})
	}
}
