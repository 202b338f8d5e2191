package metacache

import (
	"context"
	"iter"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/op"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// Writer makes this client's changes, and may have queued calls that the cache shows already. The
// cache calls it under the lock, which the methods that wait release meanwhile.
type Writer interface {
	// Pending returns how many queued calls change each inode, and Bytes the memory that they take.
	Pending() map[object.InodeID]int
	Bytes() int64
	// Drain waits for all queued calls. DrainFor does so if one changes any of the inodes.
	Drain(ctx context.Context) error
	DrainFor(ctx context.Context, inos ...object.InodeID) error
	// IsClaimed reports whether calls may be queued in a directory.
	IsClaimed(dir object.InodeID) bool
	// Dropped says that a directory's delegation, and so its Dir, has ended. No recall is acknowledged
	// until AwaitDropped reports that the calls in such directories have ended too.
	Dropped(dir object.InodeID)
	AwaitDropped(limit time.Duration) bool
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

// Support returns what the cluster takes. IsEnabled is false for a while after NoteUnsupported has
// reported that err is that of a node without delegations.
func (v View) Support() Support               { return v.cache.support }
func (v View) IsEnabled() bool                { return v.cache.enabled() }
func (v View) NoteUnsupported(err error) bool { return v.cache.noteUnsupported(err) }

// Attr returns an inode's attributes, and File a covered file's entry, with or without a lease, or nil.
func (v View) Attr(ino object.InodeID) *object.Inode { return v.cache.cachedAttr(ino) }
func (v View) File(ino object.InodeID) *Entry        { return v.cache.files[ino] }

// Dir returns the directory that has the entry.
func (e *Entry) Dir() object.InodeID { return e.parent.id }

// Use reports whether all names of a directory are cached under a lease. It may wait for a renewal.
func (v View) Use(ctx context.Context, id object.InodeID) bool {
	d := v.cache.use(ctx, id)
	return d != nil && d.complete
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

// Entry returns the entry of a name, and FileAttr the attributes of a covered file, or nil.
func (d *Dir) Entry(name string) *Entry        { return d.cache.entry(d.record, name) }
func (d *Dir) FileAttr(e *Entry) *object.Inode { return d.cache.fileAttr(e) }

// Lacks reports whether a name is certainly unused, in a directory that Use has accepted.
func (d *Dir) Lacks(name string) bool { return d.cache.isUnlisted(d.record, name) && !IsAlias(name) }

// IsChanging reports whether a Change of it is in flight, and IsCurrent whether none is and it has a lease.
func (d *Dir) IsChanging() bool { return d.cache.changing[d.id] != nil }
func (d *Dir) IsCurrent() bool  { return !d.IsChanging() && d.cache.leased(d.record, d.cache.Now()) }

// IsEmpty reports whether it certainly has no entry, and IsSmall whether one cached page has them all.
func (d *Dir) IsEmpty() bool { return d.complete && d.count()+len(d.unknown) == 0 && d.IsCurrent() }
func (d *Dir) IsSmall() bool { return d.complete && d.count() <= pageSize }

// WasListed reports whether a program has listed it since shortly before a time.
func (d *Dir) WasListed(since time.Duration) bool { return d.walk.isWalking(since) }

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
