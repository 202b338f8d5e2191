package metacache

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/server/api"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Writer makes this client's changes, and may have queued steps that the cache shows already. The
// cache calls it under the lock, which the methods that wait release meanwhile.
type Writer interface {
	// Pending returns how many queued steps change each inode, and Bytes the memory that they take.
	Pending() map[object.InodeID]int
	Bytes() int64
	// DrainFor waits for all queued steps, if one changes any of the inodes.
	DrainFor(ctx context.Context, inos ...object.InodeID) error
	// HasInherited reports whether an earlier worker's steps have yet to end. DrainFor then waits for any inode.
	HasInherited() bool
	// IsClaimed reports whether steps may be queued in a directory.
	IsClaimed(dir object.InodeID) bool
	// Dropped says that a directory's delegation, and so its Dir, has ended. pending says that queued steps
	// change files in it. LastRelying returns the number of the last step that may rely on such a directory,
	// which must end before that is returned. AwaitStep reports whether a step has ended within a time.
	Dropped(dir object.InodeID, pending bool)
	LastRelying() uint64
	AwaitStep(number uint64, limit time.Duration) bool
	// HolderEnding precedes the end of all delegations, after which the client is another holder.
	HolderEnding()
}

// View is the delegated part of the cache, as its Writer uses it. Its methods, and those of Dir and
// Change, need the lock. They return the cached inodes themselves, which the Writer must not modify.
type View struct{ cache *Cache }

// Attach sets the cache's one Writer, and returns its view and the lock that guards both.
func (c *Cache) Attach(w Writer) (View, *op.Monitor) {
	c.writer = w
	return View{c}, c.mu
}

// Holder returns the name under which the client holds delegations, and Reset ends that holder.
func (v View) Holder() string { return v.cache.holder }
func (v View) Reset()         { v.cache.reset() }

// IsEnabled reports whether the cache asks for delegations.
func (v View) IsEnabled() bool { return v.cache.enabled() }

// Attr returns an inode's attributes, and File a covered file, with or without a lease, or nil.
func (v View) Attr(ino object.InodeID) *object.Inode { return v.cache.cachedAttr(ino) }
func (v View) File(ino object.InodeID) *File         { return v.cache.files[ino] }

// AsHolder is that of the Cache.
func (v View) AsHolder(ctx context.Context) context.Context { return v.cache.asHolder(ctx) }

// Use reports whether a directory is delegated under a lease. It may wait for a renewal.
func (v View) Use(ctx context.Context, id object.InodeID) bool { return v.cache.open(ctx, id) != nil }

// Fetch asks for a directory's delegation, with a page that has a name, which may be "". It releases the
// lock meanwhile, and reports whether the directory is delegated afterwards. No step may be pending in it.
func (v View) Fetch(ctx context.Context, at object.Spot) bool {
	c, cursor, limit := v.cache, "", pageSize
	if _, busy := c.acquiring[at.Dir]; busy {
		return c.open(ctx, at.Dir) != nil
	}
	switch d := c.dirs[at.Dir]; {
	case d == nil:
	case at.Name != "" && !d.complete && c.entry(d, at.Name) != nil:
		cursor, limit = cursorBefore(at.Name), shortPage
	case at.Name != "" && (!d.complete || d.count() > pageSize):
		cursor = cursorBefore(at.Name)
	case !d.complete && !c.isFull(d): // any page has the attributes
		cursor = d.filled
	}
	if !c.mayAcquire(at.Dir) {
		return false
	}
	_, err := c.acquire(ctx, at.Dir, cursor, limit)
	return err == nil && c.dirs[at.Dir] != nil
}

// NoteUnqueued counts a change that has to be sent by itself, because its name is beyond the cached pages of a
// directory. Once those have cost about as much as the next page, it acquires that, releasing the lock
// meanwhile. It reports whether it did.
func (v View) NoteUnqueued(ctx context.Context, id object.InodeID) bool {
	if d := v.cache.dirs[id]; d != nil {
		d.misses += changeMisses
	}
	return v.cache.noteMiss(ctx, id)
}

// Locate tries to learn what a name of a delegated directory leads to, from a short page that begins there. It
// releases the lock meanwhile. The removal of a name that the cache knows nothing of would end the delegation;
// see Change.Context.
func (v View) Locate(ctx context.Context, at object.Spot) {
	c := v.cache
	c.awaitAcquisition(ctx, at.Dir)
	d := c.dirs[at.Dir]
	if d == nil || d.complete || d.absent == at.Name || IsAlias(at.Name) || c.entry(d, at.Name) != nil || !c.mayAcquire(at.Dir) {
		return
	}
	w := c.beginWatch()
	page, err := c.acquire(ctx, at.Dir, cursorBefore(at.Name), shortPage)
	if c.endWatch(w); err != nil || c.dirs[at.Dir] != d || w.outdated(at.Dir) || len(partsOf(page)) == 0 {
		return
	}
	listed := slices.ContainsFunc(page.Entries, func(e api.DelegatedEntry) bool { return string(e.Name) == at.Name })
	if end := string(page.Cursor); !listed && (end == "" || at.Name+"/" <= end) {
		d.absent = at.Name
	}
}

// Changing returns a channel that is closed once no Change of an inode is in flight, or nil if none is.
func (v View) Changing(ino object.InodeID) <-chan struct{} {
	if f := v.cache.changing[ino]; f != nil {
		return f.ended
	}
	return nil
}

// Dir is a directory for as long as one delegation lasts.
type Dir struct {
	ID    object.InodeID
	Parts []object.InodeID // itself, and its fragments if it is split
	cache *Cache
	*record
}

// Dir returns a delegated directory, with or without a lease, or nil.
func (v View) Dir(id object.InodeID) *Dir {
	if v.cache.dirs[id] == nil {
		return nil
	}
	d := &Dir{ID: id, cache: v.cache, record: v.cache.dirs[id]}
	for _, p := range d.parts {
		d.Parts = append(d.Parts, p.id)
	}
	return d
}

// Attr returns the directory's attributes or nil, and QuotaIn its bucket if that has a quota.
func (d *Dir) Attr() *object.Inode     { return d.attr }
func (d *Dir) QuotaIn() object.InodeID { return d.quotaIn }

// ClaimAfter returns until when a node has asked the client not to claim the directory, or 0.
func (d *Dir) ClaimAfter() time.Duration { return d.claimAfter }

// Entry returns the entry of a name, or nil.
func (d *Dir) Entry(name string) *Entry { return d.cache.entry(d.record, name) }

// IsCoverable reports whether the next page with an entry is likely to cover its file.
func (e *Entry) IsCoverable() bool { return e.coverable }

// EarnsPage counts a change of a file that is not covered. It reports whether the earlier ones have cost as
// much as a page and a claim for this file alone.
func (e *Entry) EarnsPage() bool {
	if e.changes == changesPerPage {
		return true
	}
	e.changes++
	return false
}

// IsComplete reports whether all its names are cached, and Lacks whether one is certainly unused.
func (d *Dir) IsComplete() bool       { return d.complete }
func (d *Dir) Lacks(name string) bool { return d.complete && d.cache.isUnlisted(d.record, name) }

// IsUnknown reports whether a change has left it open what a name leads to.
func (d *Dir) IsUnknown(name string) bool {
	_, unknown := d.unknown[name]
	return unknown
}

// IsLeased reports whether it may be used now, and IsEmpty whether it certainly has no entry.
func (d *Dir) IsLeased() bool { return d.cache.leased(d.record, d.cache.Now()) }
func (d *Dir) IsEmpty() bool  { return d.complete && d.count()+len(d.unknown) == 0 }

// GiveUp returns the delegation.
func (d *Dir) GiveUp() { d.cache.giveUp(d.record) }

// maxSorted is the most entries that Entries sorts.
const maxSorted = 128 << 10

// Entries returns the loose entries in order, from the one after a name and wrapping around. It returns
// none if sorting them would cost too much.
func (d *Dir) Entries(after string) iter.Seq[*Entry] {
	return func(yield func(*Entry) bool) {
		if len(d.entries) > maxSorted {
			return
		}
		all, from := d.sorted().entries, d.sorted().index(after)
		for i := range all {
			if !yield(all[(from+i)%len(all)].Entry) {
				return
			}
		}
	}
}
