package kernel

import (
	"math"
	"time"

	"github.com/skshohagmiah/bucketdb/fs/internal/dirty"
	"github.com/skshohagmiah/bucketdb/fs/internal/events"
	"github.com/skshohagmiah/bucketdb/fs/internal/journal"
	"github.com/skshohagmiah/bucketdb/fs/internal/metacache"
	"github.com/skshohagmiah/bucketdb/fs/internal/procfs"
	"github.com/skshohagmiah/bucketdb/storage/object"
)

// This file records what the kernel has for a successor, and restores what a predecessor has given it.

// save records a node. The caller holds the lock.
func (t *table) save(ino object.InodeID, n *node) {
	if t.journal == nil {
		return
	}
	v := &t.saved
	*v = journal.Node{ID: ino, Lookups: n.lookups, MinSize: n.minSize, MaxSize: n.maxSize, Perms: n.perms,
		ManyUntil: time.Duration(n.manyUntil), Names: v.Names[:0]}
	for _, name := range n.issued {
		v.Names = append(v.Names, journal.IssuedName{Spot: name.Spot, Until: time.Duration(name.until)})
	}
	if n.lookups == 0 {
		t.journal.Remove(&n.record)
	} else {
		t.journal.Put(&n.record, v)
	}
}

// setSizes sets the bounds of a node's size. The caller holds the lock.
func (t *table) setSizes(ino object.InodeID, n *node, least, most int64) {
	if n.minSize != least || n.maxSize != most {
		n.minSize, n.maxSize = least, most
		t.save(ino, n)
	}
	n.widenEnds()
}

// saveQueued records whether the invalidation of a name is queued. A successor could not derive that for
// a name which its inode has replaced with another. The caller holds k.mu.
func (k *Kernel) saveQueued(n invalidation) {
	if n.name == "" || k.table.journal == nil {
		return
	}
	record := k.saved[n]
	if _, queued := k.queue[n]; !queued {
		k.table.journal.Remove(&record)
		delete(k.saved, n)
	} else if record == 0 {
		k.table.journal.Put(&record, &journal.StaleName{Spot: object.Spot{Dir: n.ino, Name: n.name}})
		k.saved[n] = record
	}
}

// Inherit restores the nodes in a journal, which may be nil, and keeps that up to date from then on. It
// must precede all other calls.
func (k *Kernel) Inherit(j *journal.Journal) {
	t := k.table
	t.journal = j
	var latest moment
	for record, v := range journal.Inherited[journal.Node](j) {
		n := &node{record: record, lookups: v.Lookups, minSize: v.MinSize, maxSize: v.MaxSize, perms: v.Perms, manyUntil: moment(v.ManyUntil)}
		for _, name := range v.Names {
			n.issued, latest = append(n.issued, issuedName{name.Spot, moment(name.Until)}), max(latest, moment(name.Until))
		}
		t.m[v.ID] = n
		k.Inodes.Adopt(v.ID, v.Lookups)
	}
	if latest > 0 {
		t.reissue(latest)
	}
	for record, v := range journal.Inherited[journal.StaleName](j) {
		k.InvalidateName(v.Spot, 0)
		j.Remove(&record)
	}
	if t.m[k.Root] == nil {
		k.BeforeEntry(k.Root, object.Spot{}, time.Time{}, 0) // the kernel never forgets its root
	}
}

// reissue continues the predecessor's clock from the end of its latest name. A request may have waited
// ever since, so the names that were in use then count as just issued.
func (t *table) reissue(latest moment) {
	const ttl = moment(metacache.ShortTTL + metacache.ShortTTL/16)
	const extension = 2*ttl + 2*issuedSlack
	t.epoch, t.horizon, t.swept = time.Now().Add(-time.Duration(latest)), latest, latest
	for ino, n := range t.m {
		if n.manyUntil > 0 && n.manyUntil+extension > latest+ttl {
			n.manyUntil = latest + ttl
		}
		for i, name := range n.issued {
			if name.until+extension <= latest+ttl {
				continue
			}
			// They keep their order, since the later of two inodes has the name.
			until := latest + ttl + (name.until+extension-latest)>>10
			if d := t.issuedIn[name.Dir]; d == nil || d.names[name.Name].until < until {
				t.index(name.Spot, issuedInode{ino, until})
			}
			n.issued[i].until = until
		}
	}
}

// NoteInherited records that any of a file's pages may have been read from a predecessor just now, and
// that a write which it has counted may be sent again.
func (k *Kernel) NoteInherited(fl *File) {
	k.table.forgetEnds(fl)
	fl.pages.mu.Lock()
	defer fl.pages.mu.Unlock()
	fl.pages.fetched = dirty.Span{To: math.MaxInt64}
	fl.pages.tails++
}

// ExpireRecent invalidates, in the background, the names and attributes that the kernel may use without a
// request. After a crash they may lack the effect of a call that has failed.
func (k *Kernel) ExpireRecent() {
	var links []link
	for _, dir := range k.table.cachedDirs() {
		k.InvalidateInode(dir.ID, false, events.Always)
		links = append(links, k.table.cachedIn(dir)...)
	}
	for _, l := range links {
		k.InvalidateInode(l.Inode, false, events.Always)
	}
	k.wg.Go(func() { _ = k.expireNow(k.ctx, links) }) // otherwise their TTL ends
}

// Walks returns the second walk that a thread is expected to make or is making, if it has one.
func (p *Paths) Walks(thread uint32) []journal.Walk {
	p.walks.mu.Lock()
	defer p.walks.mu.Unlock()
	r, ok := p.walks.repeats[thread]
	left := time.Until(r.until)
	if !ok || left <= -blindWait {
		return nil
	}
	return []journal.Walk{{Thread: thread, Call: string(r.call), Left: max(left, repeatWait), Refused: r.refused, Found: r.found, Ended: r.ended}}
}

// Inherit restores a predecessor's Walks, before the first request.
func (p *Paths) Inherit(walks []journal.Walk) {
	p.walks.repeats, p.walks.blindAt = map[uint32]repeatedWalk{}, time.Now()
	for _, v := range walks {
		p.walks.repeats[v.Thread] = repeatedWalk{call: procfs.Call(v.Call), until: time.Now().Add(v.Left), refused: v.Refused, found: v.Found, ended: v.Ended}
	}
}
